import { parseHex } from './hex.ts';
import { parseIfJson } from './json-limits.ts';

/** Makes the error for a document: `detail` names the document and the field, and never quotes a value. */
export type JsonErrorMaker = (detail: string, options?: { readonly cause?: unknown }) => Error;

const RFC3339 = /^\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2}(?:\.\d{1,9})?(?:Z|[+-]\d{2}:\d{2})$/;

/**
 * Strict access to the fields of a JSON object: a wrong type, range or length is an error that names the field; unknown
 * fields are ignored. A field that is null counts as absent, because Rust programs write an unset field that way.
 */
export class JsonFields {
  readonly #object: Readonly<Record<string, unknown>>;
  /** The document's name, or the object that contains this one. */
  readonly #parent: string | JsonFields;
  readonly #path: string;
  readonly #error: JsonErrorMaker;

  /**
   * @param parent the document's name, or the object that has this one at `path`, e.g. `levels[2]`
   * @throws the error of `error` unless `value` is a JSON object
   */
  constructor(value: unknown, parent: string | JsonFields, error: JsonErrorMaker, path = '') {
    if (!isJsonObject(value))
      throw typeof parent === 'string'
        ? error(`${parent}: not a JSON object`)
        : parent.refusal(path, 'is not an object');
    this.#object = value;
    this.#parent = parent;
    this.#path = path;
    this.#error = error;
  }

  /**
   * Reads the text of a JSON object. Not for texts with secrets: the cause of an error quotes the text around a syntax
   * error.
   * @param name of the document, for errors
   * @param maxLength in characters; null when the caller has limited it
   * @throws the error of `error` for any other text
   */
  static parse(text: string, name: string, maxLength: number | null, error: JsonErrorMaker): JsonFields {
    if (maxLength !== null && text.length > maxLength)
      throw error(`${name}: ${text.length} characters, at most ${maxLength}`);
    const value = parseIfJson(text, (cause) => {
      throw error(`${name}: not JSON`, { cause });
    });
    return new JsonFields(value, name, error);
  }

  /** Names of the fields present. */
  get keys(): readonly string[] {
    return Object.keys(this.#object).filter((key) => this.has(key));
  }

  has(key: string): boolean {
    return (this.value(key) ?? null) !== null;
  }

  /** The value as it is; undefined when the field is missing. */
  value(key: string): unknown {
    return own(this.#object, key);
  }

  string(key: string): string {
    const value = this.value(key);
    if (typeof value !== 'string') throw this.refusal(key, this.has(key) ? 'is not a text' : 'is missing');
    return value;
  }

  /** null when the field is missing or null. */
  optionalString(key: string): string | null {
    return this.has(key) ? this.string(key) : null;
  }

  /** @param fallback for a field that is missing or null */
  boolean(key: string, fallback: boolean): boolean {
    const value = this.value(key) ?? fallback;
    if (typeof value !== 'boolean') throw this.refusal(key, 'is neither true nor false');
    return value;
  }

  /** Integer of 0 to `max`. */
  integer(key: string, max: number): number {
    const value = this.value(key);
    if (!isIntegerUpTo(value, max)) throw this.refusal(key, `is not an integer of 0 to ${max}`);
    return value;
  }

  /** Bytes of hex text, either case, without `0x`. @param length number of bytes, or null for any */
  hex(key: string, length: number | null): Uint8Array {
    const bytes = parseHex(this.string(key));
    if (bytes === null)
      throw this.refusal(key, /^0x/i.test(this.string(key)) ? 'must be hex without 0x' : 'is not hex');
    if (length !== null && bytes.length !== length)
      throw this.refusal(key, `has ${bytes.length} bytes instead of ${length}`);
    return bytes;
  }

  /** RFC 3339 time as unix seconds, fractions dropped. */
  time(key: string): number {
    const seconds = this.timeOrNull(key);
    if (seconds === null) throw this.refusal(key, 'is not an RFC 3339 time');
    return seconds;
  }

  /** The same, but null for a text that is no such time. */
  timeOrNull(key: string): number | null {
    const text = this.string(key);
    const milliseconds = RFC3339.test(text) ? Date.parse(text) : Number.NaN;
    return Number.isNaN(milliseconds) ? null : Math.floor(milliseconds / 1000);
  }

  object(key: string): JsonFields {
    return new JsonFields(this.value(key), this, this.#error, key);
  }

  /** null when the field is missing or null. */
  optionalObject(key: string): JsonFields | null {
    return this.has(key) ? this.object(key) : null;
  }

  /** At most `max` objects; none when an optional field is missing or null. */
  objects(key: string, max: number, presence: 'required' | 'optional' = 'required'): JsonFields[] {
    return this.#array(key, max, presence).map((value, i) => new JsonFields(value, this, this.#error, `${key}[${i}]`));
  }

  /**
   * Member `member`, an integer of 0 to `largest`, of each of at most `max` objects; none when the field is missing.
   */
  integersOf(key: string, max: number, member: string, largest: number): number[] {
    return this.#array(key, max, 'optional').map((element, i) => {
      // A document has hundreds of these, so a JsonFields is created only for a wrong one, to report it.
      const value = isJsonObject(element) ? own(element, member) : undefined;
      if (isIntegerUpTo(value, largest)) return value;
      return new JsonFields(element, this, this.#error, `${key}[${i}]`).integer(member, largest);
    });
  }

  /** At most `max` texts; none when an optional field is missing or null. */
  strings(key: string, max: number, presence: 'required' | 'optional' = 'required'): string[] {
    return this.#array(key, max, presence).map((value) => {
      if (typeof value !== 'string') throw this.refusal(key, 'holds something other than texts');
      return value;
    });
  }

  /** Error for a field that breaks a rule other than its type. */
  refusal(key: string, detail: string): Error {
    const path = this.#path === '' ? key : `${this.#path}.${key}`;
    return typeof this.#parent === 'string'
      ? this.#error(`${this.#parent}: ${path} ${detail}`)
      : this.#parent.refusal(path, detail);
  }

  #array(key: string, max: number, presence: 'required' | 'optional'): readonly unknown[] {
    if (presence === 'optional' && !this.has(key)) return [];
    const value = this.value(key);
    if (!Array.isArray(value)) throw this.refusal(key, 'is not a list');
    if (value.length > max) throw this.refusal(key, `has ${value.length} elements, at most ${max}`);
    return value;
  }
}

/** True for what JSON calls an object: no list, no null. */
export function isJsonObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** A copy that also has those of `names` that the object inherits, as from the getters of a class. A spread loses them. */
export function withInherited<T extends object>(object: T, names: readonly string[]): T {
  const present = names.filter((name) => Reflect.get(object, name) !== undefined);
  return { ...Object.fromEntries(present.map((name) => [name, Reflect.get(object, name)])), ...object };
}

function own(object: Readonly<Record<string, unknown>>, key: string): unknown {
  return Object.hasOwn(object, key) ? object[key] : undefined;
}

function isIntegerUpTo(value: unknown, max: number): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= max;
}
