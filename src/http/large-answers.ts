/** Bytes from which on an answer is shared among its readers, and written piece by piece. */
export const LARGE_ANSWER = 128 * 1024;

type Fields = Readonly<Record<string, unknown>>;

/** The last large answer of each message type, by format. The bytes stay only while somebody reads them. */
const encoded = new WeakMap<object, Map<string, { readonly answer: Fields; readonly bytes: WeakRef<Uint8Array> }>>();

/** True for a message with much text in its own fields, as `Info` with a large compose file. */
export function isLarge(answer: object): boolean {
  let length = 0;
  for (const name in answer) {
    const value = (answer as Fields)[name];
    if (typeof value === 'string') length += value.length;
  }
  return length >= LARGE_ANSWER;
}

/**
 * Encodes an answer. Callers that get the same large answer at the same time get the same bytes, so that their number
 * costs no memory.
 * @param type the message type
 * @param format names what `encode` does; a string that it returns must be ASCII
 */
export function encodeOnce<T extends string | Uint8Array>(
  type: object,
  format: string,
  answer: object,
  encode: () => T,
): T | Uint8Array {
  if (!isLarge(answer)) return encode();
  let formats = encoded.get(type);
  if (formats === undefined) encoded.set(type, (formats = new Map()));
  const last = formats.get(format);
  const known = last !== undefined && isSame(last.answer, answer as Fields) ? last.bytes.deref() : undefined;
  if (known !== undefined) return known;
  const body: string | Uint8Array = encode();
  const bytes = typeof body === 'string' ? Buffer.from(body, 'latin1') : body;
  formats.set(format, { answer: { ...answer }, bytes: new WeakRef(bytes) });
  return bytes;
}

const copies = new Set<WeakRef<Uint8Array>>();

/** For answers that a library encodes for each caller: returns the equal large bytes that somebody reads already. */
export function sharedCopy(bytes: Uint8Array): Uint8Array {
  if (bytes.length < LARGE_ANSWER) return bytes;
  for (const copy of copies) {
    const known = copy.deref();
    if (known === undefined) copies.delete(copy);
    else if (known.length === bytes.length && Buffer.compare(known, bytes) === 0) return known;
  }
  copies.add(new WeakRef(bytes));
  return bytes;
}

/** Lists and nested messages could have changed in place, so an answer with any is never the same. */
function isSame(a: Fields, b: Fields): boolean {
  const names = Object.keys(a);
  return (
    names.length === Object.keys(b).length &&
    names.every((name) => {
      const [one, other] = [a[name], b[name]];
      if (one instanceof Uint8Array && other instanceof Uint8Array) return Buffer.compare(one, other) === 0;
      return typeof one !== 'object' && one === other;
    })
  );
}
