// @ts-check
// Writes the text of src/http/hints/catalogue.ts, from which a listener tells a caller where a method is served.

/**
 * @typedef {object} Listener
 * @property {readonly { mount: string | null, service: import('@bufbuild/protobuf').DescService }[]} mounts
 * @property {Readonly<Record<string, object>>} paths The operations of its OpenAPI document, by path and verb.
 */

/** Hints name the listeners in this order. */
const ORDER = ['guest-agent', 'kms', 'onboard', 'worker', 'verifier', 'admin', 'tappd', 'guest-api'];

/** @param {Readonly<Record<string, Listener>>} listeners by name */
export function hintsCatalogue(listeners) {
  const sorted = Object.entries(listeners).toSorted(([one], [other]) => ORDER.indexOf(one) - ORDER.indexOf(other));
  // A URL such as `/health` belongs to several listeners, and gives no hint.
  const isOfOne = (/** @type {string} */ path) => sorted.filter(([, { paths }]) => path in paths).length === 1;
  const rows = sorted.flatMap(([listener, { mounts, paths }]) => [
    ...mounts
      .filter(({ mount }) => !mount?.endsWith('/v0'))
      .map(({ mount, service }) => [listener, service.typeName, mount, service.methods.map(({ name }) => name).join()]),
    ...Object.entries(paths)
      .filter(([path]) => /^\/[a-z]+$/.test(path) && isOfOne(path))
      .flatMap(([path, verbs]) =>
        Object.keys(verbs).map((verb) => [listener, null, null, `${verb.toUpperCase()} ${path}`]),
      ),
  ]);
  return `// Written by \`npm run gen\` from the mounts and the protos. Do not edit.

/** Listener, service, prpc mount and calls. Names only, so that no process loads the descriptors of another. */
// oxfmt-ignore
export const CATALOGUE = [
${rows.map((row) => `  ${JSON.stringify(row)},`).join('\n')}
] as const;
`;
}
