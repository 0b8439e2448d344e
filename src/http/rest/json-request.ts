import { decodeText } from '../../lib/encoding/text.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import { JsonReader, OPEN_OBJECT, utf8Text } from '../prpc/json-parse.js';

const MAX_FIELDS = 4096;

/** No protobuf message begins like this: wire types 6 and 7 do not exist. */
export function hasByteOrderMark(body: Uint8Array): boolean {
  const first = body[0];
  if (first === 0xef) return body[1] === 0xbb && body[2] === 0xbf;
  return (first === 0xff && body[1] === 0xfe) || (first === 0xfe && body[1] === 0xff);
}

/** The text of a JSON body, which may be a file that an editor saved. @throws ServiceError INVALID_ARGUMENT */
export function jsonText(body: Uint8Array): string {
  if (!hasByteOrderMark(body)) return utf8Text(body);
  return readOrThrow(
    () => decodeText(body),
    (reason) => invalidArgument(`the body ${reason}`),
  );
}

/**
 * The keys of a JSON object, each with the JSON text of its value; none for another value. Checks syntax and depth without building any value.
 * @param needsValue true for a key that is left out when it has `null`, an empty text or empty hex
 * @throws ServiceError INVALID_ARGUMENT
 */
export function jsonFields(text: string, needsValue?: (name: string) => boolean): ReadonlyMap<string, string> {
  const fields = new Map<string, string>();
  const reader = new JsonReader(text);
  if (reader.peek() === OPEN_OBJECT) {
    reader.enter();
    for (let key = reader.nextKey(true); key !== null; key = reader.nextKey(false)) {
      reader.colon();
      reader.peek();
      const start = reader.at;
      reader.skip();
      const value = text.slice(start, reader.at);
      const isEmpty = ['null', '""', '"0x"'].includes(value);
      if (!(isEmpty && needsValue?.(key)) && fields.set(key, value).size > MAX_FIELDS)
        throw invalidArgument(`the body has more than ${MAX_FIELDS} fields`);
    }
  } else reader.skip();
  reader.finish();
  return fields;
}
