import { type DescField, type DescMessage, type DescMethodUnary, isFieldSet, type Message } from '@bufbuild/protobuf';
import type { MethodRules } from '../../gen/dstack/options/v1/options_pb.ts';
import { hex } from '../lib/encoding/hex.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { checkExactQuery } from './exact-request.ts';

/** Longest part of an unknown name that an error repeats, in characters. */
const MAX_ECHO = 64;

/** A method that is not strict refuses an unknown field whose name, as `normalizedName` writes it, begins so. */
const EPOCH = /^(?:rootep|appep|epoch)/;

/** Names under which callers demand that evidence holds their bytes, as `normalizedName` writes them. */
const DEMANDS: ReadonlySet<string> = new Set([
  'challenge',
  'gpuchallenge',
  'nonce',
  'publickey',
  'reportdata',
  'userdata',
]);

/** Fields of a response that hold evidence. */
const EVIDENCE: ReadonlySet<string> = new Set(['quote', 'document', 'attestation', 'bundles']);

export const isDemand = (name: string): boolean => DEMANDS.has(normalizedName(name));

export const isEmptyDemand = (name: string, value: string): boolean => ['', '0x'].includes(value) && isDemand(name);

/** The parameters of a query, without empty demands: those ask for nothing. */
export const askedIn = (query: string | URLSearchParams): URLSearchParams =>
  new URLSearchParams([...new URLSearchParams(query)].filter(([name, value]) => !isEmptyDemand(name, value)));

/** `altNames`, `Alt-Names` and `alt_names[0]` all mean `alt_names`. */
export const normalizedName = (name: string): string => name.replaceAll(/[\s_-]|\[.*/gs, '').toLowerCase();

/**
 * Refuses requests whose arguments would be dropped: they would get the key of the empty name, a certificate without
 * names, or evidence over nothing. Each check throws INVALID_ARGUMENT.
 */
export class UnreadData {
  /** See `MethodRules`. */
  readonly exact: boolean;
  readonly strict: boolean;
  readonly #method: DescMethodUnary;
  readonly #main: readonly DescField[];
  readonly #names: ReadonlySet<string>;
  readonly #givesEvidence: boolean;
  readonly #nameFields: readonly DescField[];

  constructor(method: DescMethodUnary, { mainFields, nameFields, retiredFields, exact, strict }: MethodRules) {
    const { input } = method;
    this.exact = exact;
    this.#method = method;
    this.strict = strict;
    this.#names = new Set([...input.fields.map(({ name }) => name), ...retiredFields]);
    this.#givesEvidence = method.output.fields.some(({ name }) => EVIDENCE.has(name));
    this.#main = fieldsNamed(input, mainFields);
    this.#nameFields = fieldsNamed(input, nameFields);
  }

  /**
   * Unless the method is strict, unknown fields may stand beside a main field, since clients can be newer than the
   * server. Another spelling of a known field may not, unless the right one was sent too. Nor may a field that
   * `#isBinding`, unless it repeats a demand that is read.
   * @param sent the fields in the request that have a value, each with its value as it was written, if that is known
   * @param camelCase the codec also reads the JSON names of fields
   */
  checkNames(message: Message, sent: ReadonlyMap<string, string | null>, camelCase = false): void {
    let lacksMain: boolean | undefined;
    const written = (field: DescField): string | null | undefined =>
      sent.get(field.name) ?? (camelCase ? sent.get(field.jsonName) : undefined);
    for (const [name, value] of sent) {
      if (this.#names.has(name)) continue;
      const field = this.#fieldMeant(name);
      if (camelCase && name === field?.jsonName) continue;
      lacksMain ??= this.#main.length > 0 && !hasAny(message, this.#main);
      const refused =
        field === undefined
          ? this.strict || lacksMain || (this.#isBinding(name) && !this.#repeats(name, value, written))
          : written(field) === undefined || (this.strict && written(field) !== value);
      if (refused) throw invalidArgument(`unknown field \`${name.slice(0, MAX_ECHO)}\`: ${this.#takes()}`);
    }
  }

  /** The query of a POST is not read, as in upstream dstack. It may repeat what the body says. */
  checkPostQuery(message: Message, query: string | null): void {
    const { fields } = this.#method.input;
    if (query === null || query === 'json') return;
    if (this.exact) return checkExactQuery(query);
    if (fields.length === 0) return this.checkIgnored(askedIn(query).keys());
    const lacksMain = !hasAny(message, this.#main.length > 0 ? this.#main : fields);
    for (const [name, value] of askedIn(query)) {
      if (name === 'json' || (name === 'encoding' && value === 'hex')) continue;
      const field = this.#fieldMeant(name);
      if (field === undefined && value === '') continue;
      const isLost =
        this.strict || (this.#isBinding(name) && !this.#repeats(name, value, (read) => textOf(message, read)));
      if (field === undefined ? !lacksMain && !isLost : value === textOf(message, field)) continue;
      const advice = field === undefined ? this.#takes() : `a POST takes ${field.name}`;
      throw invalidArgument(`parameter \`${name.slice(0, MAX_ECHO)}\` is not read: ${advice} in the body`);
    }
  }

  /** @param json the body of a POST; null for a GET */
  checkNamed(message: Message, json: string | null): void {
    const [first] = this.#nameFields;
    if (first === undefined || hasAny(message, this.#nameFields)) return;
    if (json === null) throw missingName(first.name);
    const sent = JSON.parse(json) as Record<string, unknown>;
    // The empty name under another field, such as `path` for `domain`, asks for the key of another API.
    const isMisnamed =
      !(first.name in sent) && Object.keys(sent).some((name) => !this.#names.has(name) && sent[name] === '');
    if (isMisnamed || sent[first.name] === null) throw missingName(first.name);
  }

  /** For methods without arguments, which ignore everything else. */
  checkIgnored(sent: Iterable<string>): void {
    for (const name of sent)
      if (this.#isBinding(name))
        throw invalidArgument(`unknown field \`${name.slice(0, MAX_ECHO)}\`: ${this.#takes()}`);
  }

  /** Without such a field, the call would be about another epoch, or its evidence would lack the caller's bytes. */
  #isBinding(name: string): boolean {
    return EPOCH.test(normalizedName(name)) || (this.#givesEvidence && isDemand(name));
  }

  /** A client of several services may send its bytes under each name that one of them reads. */
  #repeats(name: string, value: string | null, valueOf: (field: DescField) => string | null | undefined): boolean {
    const { fields } = this.#method.input;
    return value !== null && isDemand(name) && fields.some((field) => isDemand(field.name) && valueOf(field) === value);
  }

  #fieldMeant(name: string): DescField | undefined {
    const wanted = normalizedName(name);
    return this.#method.input.fields.find(({ jsonName }) => jsonName.toLowerCase() === wanted);
  }

  #takes(): string {
    return `${this.#method.name} takes ${this.#method.input.fields.map(({ name }) => name).join(', ') || 'nothing'}`;
  }
}

/** The body of a GET is not read. Some clients send an empty JSON value with every request. */
export function checkGetBody(body: Uint8Array, parameters: readonly string[]): void {
  if (!/^(?:\{\s*\}|null)?$/.test(Buffer.from(body).toString().trim()))
    throw invalidArgument(`the body is not read: a GET takes ${parameters.join(', ')} in the URL`);
}

export const missingName = (field: string): Error =>
  invalidArgument(`${field} is missing or empty: all calls without one would get the same key`);

function fieldsNamed({ name, fields }: DescMessage, names: readonly string[]): DescField[] {
  const found = fields.filter((field) => names.includes(field.name));
  if (found.length < names.length) throw new TypeError(`${name} lacks one of ${names.join(', ')}`);
  return found;
}

function hasAny(message: Message, fields: readonly DescField[]): boolean {
  return fields.some((field) => isFieldSet(message, field) && textOf(message, field) !== '');
}

function textOf(message: Message, { localName }: DescField): string {
  const value: unknown = Reflect.get(message, localName);
  return value instanceof Uint8Array ? hex(value) : String(value);
}
