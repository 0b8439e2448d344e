/// <reference lib="es2026.typedarrays" />
import { DstackError } from './dstack-error.ts';

/** An answer of the guest agent, read field by field. Errors name the field, never its value. */
export class Answer {
  readonly #call: string;
  readonly #fields: Readonly<Record<string, unknown>>;

  /** @param call for error texts */
  constructor(call: string, fields: unknown) {
    this.#call = call;
    this.#fields = typeof fields === 'object' && fields !== null ? { ...fields } : {};
  }

  has(name: string): boolean {
    return (this.#fields[name] ?? null) !== null;
  }

  /** @param absent taken where upstream's agents have no such field */
  text(name: string, absent?: string): string {
    const value = this.#fields[name] ?? absent;
    return typeof value === 'string' ? value : this.invalid(name, 'a string');
  }

  /** A text that is not empty. */
  filled(name: string): string {
    return this.text(name) || this.invalid(name, 'filled in');
  }

  /** Hex in the answer. */
  bytes(name: string, length?: number): Uint8Array<ArrayBuffer> {
    const bytes = this.#bytes(name, this.#fields[name]);
    return bytes.length === (length ?? bytes.length) ? bytes : this.invalid(name, `${length} bytes`);
  }

  texts(name: string): string[] {
    return this.#list(name).map((item) => (typeof item === 'string' ? item : this.invalid(name, 'a list of strings')));
  }

  byteStrings(name: string): Uint8Array<ArrayBuffer>[] {
    return this.#list(name).map((item) => this.#bytes(name, item));
  }

  /** A list of messages; empty where it is absent. */
  answers(name: string): Answer[] {
    return this.#fields[name] === undefined ? [] : this.#list(name).map((item) => new Answer(this.#call, item));
  }

  flag(name: string): boolean {
    const value = this.#fields[name];
    return typeof value === 'boolean' ? value : this.invalid(name, 'true or false');
  }

  /** 0 where it is absent. */
  count(name: string): number {
    const { [name]: value = 0 } = this.#fields;
    return typeof value === 'number' && value >>> 0 === value ? value : this.invalid(name, 'a number of 32 bits');
  }

  /** Unix seconds. */
  time(name: string): number {
    const value = this.#fields[name];
    return Number.isSafeInteger(value) && Number(value) > 0 ? Number(value) : this.invalid(name, 'a time');
  }

  /** JSON inside the answer, as text. */
  json(name: string): unknown {
    try {
      return JSON.parse(this.text(name));
    } catch {
      return this.invalid(name, 'JSON');
    }
  }

  #bytes(name: string, value: unknown): Uint8Array<ArrayBuffer> {
    if (typeof value !== 'string' || value.length % 2 !== 0 || /[^0-9a-f]/i.test(value))
      return this.invalid(name, 'hex');
    // `Buffer.from` would leave a key in the pool that all small Buffers share.
    return Uint8Array.fromHex(value);
  }

  #list(name: string): readonly unknown[] {
    const value = this.#fields[name];
    return Array.isArray(value) ? value : this.invalid(name, 'a list');
  }

  invalid(name: string, wanted: string): never {
    throw new DstackError('INVALID_ANSWER', `the guest agent answered ${this.#call}, but ${name} is not ${wanted}`);
  }
}
