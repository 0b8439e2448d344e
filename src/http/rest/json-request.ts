import { invalidArgument } from '../../lib/errors/service-error.ts';
import { JsonReader, OPEN_OBJECT } from '../prpc/json-parse.ts';

const MAX_FIELDS = 4096;

/** Not 0, which can be an epoch or the id of a user. */
const EMPTY = /^(?:null|false|""|\[\s*\]|\{\s*\})$/;

const UTF8 = new TextDecoder('utf-8', { fatal: true });

/** The text of a JSON body, which may be a file that an editor saved with a UTF-8 mark. @throws ServiceError INVALID_ARGUMENT */
export function jsonText(body: Uint8Array): string {
  try {
    return UTF8.decode(body);
  } catch {
    throw invalidArgument('invalid unicode code point: the body is not UTF-8');
  }
}

/**
 * The keys of a JSON object, each with the JSON text of its value; none for another value. Checks syntax and depth without building any value.
 * A key with `null`, `false` or an empty text, list or object is absent.
 * @param needsValue true for a key that is also left out when it has empty hex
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
      const isAbsent = EMPTY.test(value) || (value === '"0x"' && needsValue?.(key));
      if (!isAbsent && fields.set(key, value).size > MAX_FIELDS)
        throw invalidArgument(`the body has more than ${MAX_FIELDS} fields`);
    }
  } else reader.skip();
  reader.finish();
  return fields;
}
