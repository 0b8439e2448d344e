import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { PlainRoute } from './plain-route.ts';
import { packageFolder } from '../../lib/files/build-version.ts';

/** The documents in `openapi/`, one for each listener. */
export type OpenapiDocument =
  | 'guest-agent'
  | 'tappd'
  | 'worker'
  | 'guest-api'
  | 'kms'
  | 'onboard'
  | 'admin'
  | 'verifier';

/**
 * `GET /openapi.json`: what the listener speaks, for people and generators.
 * @param methods of a listener that has only some of those in the document; null for all of them
 */
export function openapiUrl(name: OpenapiDocument, methods: ReadonlySet<string> | null = null): PlainRoute {
  return {
    procedure: 'plain/openapi',
    verb: 'GET',
    path: '/openapi.json',
    handle: async () => {
      const body = await readFile(join(packageFolder(), 'openapi', `${name}.json`));
      return {
        status: 200,
        contentType: 'application/json',
        body:
          methods === null
            ? body
            : JSON.stringify(withMethods(methods, JSON.parse(body.toString('utf8')) as Document), null, 2),
      };
    },
  };
}

interface Document {
  readonly paths: Readonly<Record<string, unknown>>;
  readonly components: { readonly schemas: Readonly<Record<string, unknown>> };
}

/** The paths of `methods`, and the schemas that these refer to. */
function withMethods(methods: ReadonlySet<string>, document: Document): Document {
  const paths = Object.entries(document.paths).filter(([path]) => methods.has(path.slice(path.lastIndexOf('/') + 1)));
  const { schemas } = document.components;
  const used = new Set<string>();
  const addUsed = (part: unknown): void => {
    for (const [, name = ''] of JSON.stringify(part).matchAll(/"#\/components\/schemas\/([^"]+)"/g)) {
      if (used.has(name)) continue;
      used.add(name);
      addUsed(schemas[name]);
    }
  };
  addUsed(paths);
  return {
    ...document,
    paths: Object.fromEntries(paths),
    components: {
      ...document.components,
      schemas: Object.fromEntries(Object.entries(schemas).filter(([name]) => used.has(name))),
    },
  };
}
