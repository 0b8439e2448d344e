import { DstackError } from './dstack-error.js';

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

  /** @param absent taken where older agents have no such field */
  text(name: string, absent?: string): string {
    const value = this.#fields[name] ?? absent;
    return typeof value === 'string' ? value : this.#invalid(name, 'a string');
  }

  /** Hex in the answer. */
  bytes(name: string): Uint8Array<ArrayBuffer> {
    return this.#bytes(name, this.#fields[name]);
  }

  texts(name: string): string[] {
    return this.#list(name).map((item) => (typeof item === 'string' ? item : this.#invalid(name, 'a list of strings')));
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
    return typeof value === 'boolean' ? value : this.#invalid(name, 'true or false');
  }

  /** 0 where it is absent. */
  count(name: string): number {
    const value = this.#fields[name] ?? 0;
    return typeof value === 'number' ? value : this.#invalid(name, 'a number');
  }

  /** JSON inside the answer, as text. */
  json(name: string): unknown {
    try {
      return JSON.parse(this.text(name));
    } catch {
      return this.#invalid(name, 'JSON');
    }
  }

  #bytes(name: string, value: unknown): Uint8Array<ArrayBuffer> {
    if (typeof value !== 'string' || !/^(?:[0-9a-f]{2})*$/i.test(value)) return this.#invalid(name, 'hex');
    return Uint8Array.from(Buffer.from(value, 'hex'));
  }

  #list(name: string): readonly unknown[] {
    const value = this.#fields[name];
    return Array.isArray(value) ? value : this.#invalid(name, 'a list');
  }

  #invalid(name: string, wanted: string): never {
    throw new DstackError('INVALID_ANSWER', `the guest agent answered ${this.#call}, but ${name} is not ${wanted}`);
  }
}
