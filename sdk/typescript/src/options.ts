// Types protect neither JavaScript nor parsed JSON. The KMS client reads its options here too.
import type { TlsKeyOptions } from './messages.js';

/**
 * How an option is read. Other spellings, such as `root_epoch` for `rootEpoch`, are honoured unless it is `literal`.
 * The result is wrong without a `vital` one, so a name that resembles it is refused.
 */
export type OptionKind = 'vital' | 'plain' | 'literal';

export interface OptionRules<Options> {
  readonly known: { readonly [Name in keyof Options]-?: OptionKind };
  /** Other names, in lower case and without `_`, whose loss gives a wrong result. */
  readonly refused?: RegExp;
  /** Fields of a result that is passed back. */
  readonly returned?: readonly string[];
}

export type Refuse = (message: string) => Error;
export const typeError: Refuse = (message) => new TypeError(message);

const MAX_WARNINGS = 64;
const warned = new Set<string>();

export function warnOnce(message: string, code = 'DSTACK_IGNORED_OPTION'): void {
  if (warned.has(message) || warned.size >= MAX_WARNINGS) return;
  warned.add(message);
  process.emitWarning(message, { code });
}

export const folded = (name: string): string => name.replace(/[_-]/g, '').toLowerCase();
const quoted = (name: string): string => JSON.stringify(name.slice(0, 64));
export const onTheWire = (name: string): string => name.replace(/[A-Z]/g, '_$&').toLowerCase();

/** The options under their right names. Messages name an option, never its value. */
export function readOptions<Options extends object>(
  call: string,
  given: Options,
  rules: OptionRules<Options>,
  refuse = typeError,
): Options {
  const kinds = new Map<string, OptionKind>(Object.entries(rules.known));
  const known = [...kinds.keys()];
  const takes = `{ ${known.join(', ')} }`;
  const fields = Object(given) as Record<string, unknown>;
  if (typeof fields['then'] === 'function') throw refuse(`${call} got a promise for its options: await it`);
  const isRecord = fields === given && !(Symbol.iterator in fields);
  if (!isRecord && given) {
    if ([...kinds.values()].includes('vital')) throw refuse(`${call} takes its options as ${takes}`);
    warnOnce(`${call} ignores options that are not given as ${takes}`);
  }
  const read = new Map(known.filter((name) => fields[name] !== undefined).map((name) => [name, fields[name]]));
  // A row of a database may have its columns on the prototype.
  const names = isRecord ? new Set([...Object.keys(fields), ...known.map(onTheWire)]) : [];
  const others = Array.from(names, (name) => [name, fields[name]] as const).filter(
    ([name, value]) => value !== undefined && !kinds.has(name) && !rules.returned?.includes(name),
  );
  const ignored = others.filter(([name, value]) => {
    const meant = known.find((each) => folded(each) === folded(name) && kinds.get(each) !== 'literal');
    if (meant !== undefined && !read.has(meant)) read.set(meant, value);
    return meant === undefined || read.get(meant) !== value;
  });
  const missing = known.filter((name) => kinds.get(name) === 'vital' && !read.has(name)).map(folded);
  const needsEpochs = rules.refused?.test('epoch') ?? false;
  for (const [name, value] of ignored) {
    const problem = `the option ${quoted(name)}: it takes ${takes}`;
    const word = folded(name);
    const isLost = rules.refused?.test(word) || missing.some((each) => resembles(word, each, each.length < 8 ? 1 : 2));
    if (isLost && !known.map(folded).includes(word)) throw refuse(`${call} does not know ${problem}`);
    if (needsEpochs && holdsEpochs(value)) throw refuse(`${call} does not read the epochs in ${problem}`);
    warnOnce(`${call} ignores ${problem}`);
  }
  return Object.fromEntries(read) as Options;
}

/** A timer takes nothing else, and would say so only at the first call. */
export function checkTimeout(timeoutMs: unknown, refuse = typeError): void {
  const value = timeoutMs ?? 0;
  if (typeof value !== 'number' || value >>> 0 !== value) throw refuse('timeoutMs is no whole number of milliseconds');
}

export const EPOCH_NAME = /^(?:root|app|key)?epochs?$/;
/** An option can be a whole application, with circles. */
const MAX_SEARCHED = 256;

/** True if the value, or an object near its top, names an epoch. */
function holdsEpochs(value: unknown): boolean {
  const objects = new Set([value]);
  for (const each of objects) {
    if (typeof each !== 'object' || each === null) continue;
    // A key, or a row of a database with its columns on the prototype.
    if ('root_epoch' in each || 'app_epoch' in each) return true;
    if (ArrayBuffer.isView(each)) continue;
    for (const name of Object.keys(each).slice(0, MAX_SEARCHED)) {
      if (EPOCH_NAME.test(folded(name))) return true;
      // No getter runs.
      const inner: unknown = Object.getOwnPropertyDescriptor(each, name)?.value;
      if (typeof inner === 'object' && objects.size < MAX_SEARCHED) objects.add(inner);
    }
  }
  return false;
}

/** True if that many added, dropped or changed letters make one word of the other. */
function resembles(a: string, b: string, edits: number): boolean {
  if (a === '' || b === '') return a.length + b.length <= edits;
  const [restA, restB] = [a.slice(1), b.slice(1)];
  if (a[0] === b[0]) return resembles(restA, restB, edits);
  return (
    edits > 0 &&
    (resembles(restA, b, edits - 1) || resembles(a, restB, edits - 1) || resembles(restA, restB, edits - 1))
  );
}

/** What a caller may expect of a result, and would not get. */
export const SHAPES = {
  certificate: /epoch|altname|^(?:sans?|dnsnames|ratls|clientauth|serverauth|ttl|lifetime|expires(?:at|in)?)$/,
  evidence: /gpu|challenge|nonce|sessionkey/,
  signature: /^(?:(?:root|app|key)?epochs?|path|domain)$/,
  token: /^(?:ttl|lifetime|expires(?:at|in)?|aud|audiences?|claims|scopes?)$/,
} as const;

const CERTIFICATE: OptionRules<TlsKeyOptions> = {
  known: {
    subject: 'vital',
    altNames: 'vital',
    usageRaTls: 'vital',
    usageServerAuth: 'vital',
    usageClientAuth: 'vital',
    notBefore: 'vital',
    notAfter: 'vital',
    withAppInfo: 'vital',
  },
  refused: SHAPES.certificate,
};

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

const EPOCHS: OptionRules<Epochs> = {
  known: { rootEpoch: 'vital', appEpoch: 'vital' },
  returned: ['key', 'public_key', 'signature_chain'],
};
const LIKE_EPOCHS = /epoch|^(?:root|app|keyprovider)$/;

/** The default of a parameter for epochs. Most calls have it, and it needs none of the checks. */
export const NO_EPOCHS: Record<string, never> = Object.freeze({});

/** @param given epochs, a key that names its own, or a copy of such a key */
export function readEpochs(call: string, given: object, refuse = typeError): Epochs {
  if (given === NO_EPOCHS) return NO_EPOCHS;
  if (typeof given === 'number' || given === null) throw refuse(`${call} takes epochs as { rootEpoch, appEpoch }`);
  const fields = Object(given) as Record<string, unknown>;
  // JSON turns bytes into numbered fields, and a Buffer into { type, data }.
  const isBytes = ArrayBuffer.isView(given) || typeof fields['31'] === 'number' || fields['type'] === 'Buffer';
  const isKey = isBytes || 'signature_chain' in fields;
  // The bytes of a key are fields too.
  const named = isKey ? Object.fromEntries(Object.entries(fields).filter(([name]) => !/^\d+$/.test(name))) : given;
  // Beside both epochs, the other fields of a stored record are harmless.
  const isComplete = ['root', 'app'].every((of) => (fields[`${of}Epoch`] ?? fields[`${of}_epoch`]) !== undefined);
  const epochs = readOptions<Epochs>(call, named, isComplete ? EPOCHS : { ...EPOCHS, refused: LIKE_EPOCHS }, refuse);
  const isWrappedKey = typeof fields['key'] === 'object' && (epochs.rootEpoch ?? epochs.appEpoch ?? null) === null;
  for (const [name, returned] of [
    ['rootEpoch', 'root_epoch'],
    ['appEpoch', 'app_epoch'],
  ] as const) {
    const epoch = epochs[name] ?? null;
    const spellings = [...Object.keys(named), returned].filter((other) => folded(other) === folded(name));
    if (spellings.some((other) => String(fields[other] ?? epoch) !== String(epoch)))
      throw refuse(`${call} got ${name} in two spellings that contradict each other`);
    if (epoch === null && (isKey || isWrappedKey || fields[returned] === null))
      throw refuse(`${call}: the ${returned} of that key is unknown, so name it as ${name}`);
    if (epoch !== null && !(Number.isInteger(epoch) && epoch >= 0 && epoch <= 0xffff_ffff))
      throw refuse(`${call}: ${name} must be a whole number of 32 bits`);
  }
  return { rootEpoch: epochs.rootEpoch ?? undefined, appEpoch: epochs.appEpoch ?? undefined };
}

/** The arguments behind `count` parameters. */
function surplus(given: ArrayLike<unknown>, count: number): unknown[] {
  if (given.length <= count) return [];
  return Array.from(given)
    .slice(count)
    .filter((value) => value !== undefined && value !== null);
}

/** The clients take epochs in different places. @param count of the parameters */
export function refuseLateEpochs(
  signature: string,
  given: ArrayLike<unknown>,
  count: number,
  refuse = typeError,
): void {
  if (!surplus(given, count).every((value) => typeof value === 'string' || Array.isArray(value)))
    throw refuse(`${signature} got too many arguments`);
  checkSurplus(signature, given, count, EPOCH_NAME, refuse);
}

/**
 * Warns of arguments that a call does not read.
 * @param count of the parameters
 * @param refused as in `OptionRules`
 */
export function checkSurplus(
  signature: string,
  given: ArrayLike<unknown>,
  count: number,
  refused?: RegExp,
  refuse = typeError,
): void {
  for (const value of surplus(given, count)) {
    const isRecord = typeof value === 'object' && !(Symbol.iterator in (value as object));
    const names = isRecord ? Object.keys(value as object) : [];
    // An option that is switched off asks for nothing.
    const lost = names.find(
      (name) => refused?.test(folded(name)) && (Reflect.get(value as object, name) ?? false) !== false,
    );
    if (lost !== undefined) throw refuse(`${signature} does not read the option ${quoted(lost)} there`);
    if (refused?.test('epoch') && holdsEpochs(value)) throw refuse(`${signature} takes no epochs there`);
    if (names.length > 0) warnOnce(`${signature} ignores an argument with ${names.slice(0, 8).map(quoted).join(', ')}`);
    else if (!isPlainObject(value)) warnOnce(`${signature} ignores an extra argument`);
  }
}

/** Each realm has its own `Object.prototype`, which ends the chain. */
function isPlainObject(value: unknown): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) === null;
}
