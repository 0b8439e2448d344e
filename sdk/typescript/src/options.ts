// Types protect neither JavaScript nor parsed JSON. The KMS client reads its options here too.
import type { TlsKeyOptions } from './messages.ts';

export type Refuse = (message: string) => Error;
export const typeError: Refuse = (message) => new TypeError(message);

const MAX_WARNINGS = 64;
const warned = new Set<string>();

export function warnOnce(message: string, code = 'DSTACK_IGNORED_OPTION'): void {
  if (warned.has(message) || warned.size >= MAX_WARNINGS) return;
  warned.add(message);
  process.emitWarning(message, { code });
}

const quoted = (name: string): string => JSON.stringify(name.slice(0, 64));
export const onTheWire = (name: string): string => name.replace(/[A-Z]/g, '_$&').toLowerCase();

/** `false` is a value, since some options are true by default. */
function hasValue(value: unknown): boolean {
  if (value === undefined || value === null || value === '') return false;
  if (Array.isArray(value)) return value.length > 0;
  return !(typeof value === 'object' && isPlainObject(value) && Object.keys(value).length === 0);
}

/** Each realm has its own `Object.prototype`, which ends the chain. */
function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/**
 * The options under their right names. Each may also have its name on the wire, such as `root_epoch` for `rootEpoch`.
 * Any other field that has a value is refused, since the caller may rely on it. Messages name an option, never its value.
 */
export function readOptions<Options extends object>(
  call: string,
  given: Options,
  known: readonly (keyof Options & string)[],
  refuse = typeError,
): Options {
  const takes = `{ ${known.join(', ')} }`;
  const fields = Object(given || {}) as Record<string, unknown>;
  if (typeof fields['then'] === 'function') throw refuse(`${call} got a promise for its options: await it`);
  if (given && (typeof given !== 'object' || Symbol.iterator in fields))
    throw refuse(`${call} takes its options as ${takes}`);
  const spellings = new Set(known.flatMap((name) => [name, onTheWire(name)]));
  const unknown = Object.keys(fields).find((name) => !spellings.has(name) && hasValue(fields[name]));
  if (unknown !== undefined) throw refuse(`${call} does not know the option ${quoted(unknown)}: it takes ${takes}`);
  const read = known.flatMap((name) => {
    const values = new Set([fields[name], fields[onTheWire(name)]].filter((value) => value !== undefined));
    if (values.size > 1) throw refuse(`${call} got ${name} in two spellings that contradict each other`);
    return [...values].map((value) => [name, value] as const);
  });
  return Object.fromEntries(read) as Options;
}

/** Refuses an argument with a value behind `count` parameters, as `readOptions` refuses an unknown option. */
export function checkSurplus(signature: string, given: ArrayLike<unknown>, count: number, refuse = typeError): void {
  if (given.length > count && Array.from(given).slice(count).some(hasValue))
    throw refuse(`${signature} got too many arguments`);
}

/** A timer takes nothing else, and would say so only at the first call. */
export function checkTimeout(timeoutMs: unknown, refuse = typeError): void {
  const value = timeoutMs ?? 0;
  if (typeof value !== 'number' || value >>> 0 !== value) throw refuse('timeoutMs is no whole number of milliseconds');
}

const CERTIFICATE = [
  'subject',
  'altNames',
  'usageRaTls',
  'usageServerAuth',
  'usageClientAuth',
  'notBefore',
  'notAfter',
  'withAppInfo',
] as const;

export function readCertificateOptions(call: string, given: TlsKeyOptions, refuse = typeError): TlsKeyOptions {
  const options = readOptions(call, given, CERTIFICATE, refuse);
  // JSON would turn NaN into null, which asks for the longest validity.
  for (const name of ['notBefore', 'notAfter'] as const)
    if (!/^\d+$/.test(String(options[name] ?? 0))) throw refuse(`${call}: ${name} must be whole Unix seconds`);
  if (typeof options.altNames === 'string') throw refuse(`${call}: altNames must be an array`);
  return options;
}

interface Epochs {
  readonly rootEpoch?: number | undefined;
  readonly appEpoch?: number | undefined;
}

/** The fields of a key that is passed back, apart from its epochs. Its bytes are numbered fields. */
const OF_KEY = /^(?:\d+|key|public_key|signature_chain)$/;

/** The default of a parameter for epochs. Most calls have it, and it needs none of the checks. */
export const NO_EPOCHS: Record<string, never> = Object.freeze({});

/** @param given epochs, a key that names its own, or a copy of such a key */
export function readEpochs(call: string, given: object, refuse = typeError): Epochs {
  if (given === NO_EPOCHS) return NO_EPOCHS;
  if (typeof given === 'number' || given === null) throw refuse(`${call} takes epochs as { rootEpoch, appEpoch }`);
  const fields = Object(given) as Record<string, unknown>;
  const isKey = Object.keys(fields).some((name) => OF_KEY.test(name) && hasValue(fields[name]));
  const named =
    isKey && typeof given === 'object'
      ? Object.fromEntries(Object.entries(fields).filter(([name]) => !OF_KEY.test(name)))
      : given;
  const epochs = readOptions<Epochs>(call, named, ['rootEpoch', 'appEpoch'], refuse);
  for (const name of ['rootEpoch', 'appEpoch'] as const) {
    const epoch = epochs[name] ?? null;
    if (epoch === null && (isKey || fields[onTheWire(name)] === null))
      throw refuse(`${call}: the ${onTheWire(name)} of that key is unknown, so name it as ${name}`);
    if (epoch !== null && !(Number.isInteger(epoch) && epoch >= 0 && epoch <= 0xffff_ffff))
      throw refuse(`${call}: ${name} must be a whole number of 32 bits`);
  }
  return { rootEpoch: epochs.rootEpoch ?? undefined, appEpoch: epochs.appEpoch ?? undefined };
}
