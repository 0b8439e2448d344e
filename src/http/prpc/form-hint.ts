import type { PrpcEntry } from './method-table.ts';

/** The start of what `curl -d name=value` sends. No JSON begins like this. */
const FORM = /^[\w.-]+=/;
const SEARCHED_BYTES = 64;

/** For a form in place of JSON. The error's own text stays that of upstream's parser, which does not name JSON. */
export function formHint({ method }: PrpcEntry, body: Uint8Array): string | undefined {
  const { fields } = method.input;
  if (fields.length === 0 || !FORM.test(String.fromCharCode(...body.subarray(0, SEARCHED_BYTES)))) return undefined;
  return `The body must be a JSON object, and not a form. Its fields are ${fields.map(({ name }) => name).join(', ')}.`;
}
