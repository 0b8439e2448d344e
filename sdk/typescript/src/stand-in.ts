// What conversions give in place of a secret (docs/reference/sdk-secrets.md). The KMS client uses this too.
import { createHmac } from 'node:crypto';
import { isUint8Array } from 'node:util/types';
import { warnOnce } from './options.js';

type Secret = Uint8Array | string;
type Use = 'text' | 'log' | 'bytes';

const ALPHABET = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';

export const warnOfConversion = (message: string): void => warnOnce(message, 'DSTACK_CONVERTED_SECRET');

/** 64 bytes. Applications may have encrypted data under them, so the formula never changes. */
export function digest(use: Use, secret: Secret): Uint8Array {
  // The secret is the message, so no MAC that an application makes under it gives these bytes. No text has 0xff.
  return createHmac('sha512', Buffer.from(`\xffdstack stand-in ${use}`, 'latin1'))
    .update(secret)
    .digest();
}

/** 32 letters and digits: they fit a URL, bcrypt and AES, and a library that cuts them off keeps no constant. */
function standIn(use: Use, secret: Secret): string {
  return Array.from(digest(use, secret).subarray(0, 32), (byte) => ALPHABET[byte % ALPHABET.length]).join('');
}

/** Frames of a stack that convert a value for their caller. */
const CONVERTER =
  /\(<anonymous>\)$|node:internal\/util\/|node_modules.(?:safe-stable-stringify|quick-format-unescaped)\W/;
const MAX_FRAMES = 256;
/** The console, pino, and the formats of winston. */
const LOGGER = /node:internal\/console\/|node_modules.(?:pino|logform)[/\\]/;

/**
 * True if a logger called `conversion`. Loggers use `String` and `JSON.stringify`, with which released programs also
 * store their secrets, so only the caller tells the two apart. Any doubt gives the result of the release.
 */
function isForLog(conversion: () => unknown): boolean {
  return LOGGER.test(framesBelow(conversion).find((frame) => !CONVERTER.test(frame)) ?? '');
}

/** The lines of the stack that lead to the latest call of that function. */
export function framesBelow(called: object): string[] {
  const trace: { stack?: unknown } = {};
  const { stackTraceLimit } = Error;
  // A serializer has a frame for each level of nesting. The limit may be frozen.
  Reflect.set(Error, 'stackTraceLimit', MAX_FRAMES);
  Error.captureStackTrace(trace, called as () => unknown);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return String(trace.stack).split('\n').slice(1);
}

const method = (value: unknown): PropertyDescriptor => ({ value, writable: true, configurable: true });

/**
 * Gives an object or a prototype its conversions. They are no members of the classes, whose types would then need those
 * of Node.
 * @param remedy what to write where text is needed
 */
export function conceal<T extends object>(target: T, secretOf: (holder: T) => Secret, remedy: string): T {
  function forLog(this: T): string {
    return `${standIn('log', secretOf(this))} ${this.constructor.name} (not shown)`;
  }
  function toString(this: T): string {
    if (isForLog(toString)) return forLog.call(this);
    const isBytes = isUint8Array(this);
    const result = isBytes ? 'lists its bytes, so keep it out of logs' : 'is a digest, and no longer "[object Object]"';
    warnOfConversion(`a secret was turned into text. That text ${result}. Use ${remedy} where text is needed`);
    return isBytes ? this.join() : standIn('text', secretOf(this));
  }
  // Other callers find no toJSON at all, since its presence alone changes what serializers do.
  const toJson = (): unknown => (isForLog(toJson) ? forLog : undefined);
  return Object.defineProperties(target, {
    ...wordArray((holder: T) => (isUint8Array(holder) ? holder : digest('bytes', secretOf(holder)).subarray(0, 32))),
    [Symbol.for('nodejs.util.inspect.custom')]: method(forLog),
    toString: method(toString),
    toJSON: {
      get: toJson,
      set(this: T, value: unknown) {
        Object.defineProperty(this, 'toJSON', { ...method(value), enumerable: true });
      },
      configurable: true,
    },
  });
}

/** The same for the bytes of a key. */
export function concealBytes<T extends Uint8Array>(target: T): T {
  return conceal(Object.defineProperties(target, PARTS), (key) => key, "Buffer.from(key).toString('hex')");
}

const partBy = (name: 'slice' | 'subarray'): PropertyDescriptor =>
  method(function (this: Uint8Array, start?: number, end?: number): Uint8Array {
    const part = Uint8Array.prototype[name].call(this, start, end);
    return Object.defineProperties(part, { ...PARTS, ...wordArray((bytes: Uint8Array) => bytes) });
  });

/** AES-128 gets half of a key. */
const PARTS: PropertyDescriptorMap = { slice: partBy('slice'), subarray: partBy('subarray') };

/** crypto-js reads `sigBytes` and `words` of whatever it is given. Without them it uses zeros, and does not fail. */
function wordArray<T>(bytesOf: (holder: T) => Uint8Array): PropertyDescriptorMap {
  return {
    sigBytes: {
      get(this: T) {
        return bytesOf(this).length;
      },
    },
    words: {
      get(this: T) {
        warnOfConversion('a key went to crypto-js, which ignored it up to dstack-node 0.4: see docs/upgrading.md');
        const bytes = bytesOf(this);
        const padded = Buffer.concat([bytes, Buffer.alloc(3)]);
        return Array.from({ length: Math.ceil(bytes.length / 4) }, (_, at) => padded.readInt32BE(4 * at));
      },
    },
  };
}

/** Without `await`, the result of these methods would be the text "[object Promise]" for every secret. */
export function demandAwait<T extends object>(prototype: T, names: readonly (keyof T & string)[]): void {
  for (const name of names)
    prototype[name] = new Proxy<T[typeof name] & (() => object)>(prototype[name] as never, { apply: callForSecret });
}

/** Every call of such a method passes here, so the frame below this one is the application's. */
export function callForSecret(call: () => object, client: unknown, given: unknown[]): object {
  const toString = method(() => {
    throw new TypeError(`${call.name} gives a promise: await it`);
  });
  return Object.defineProperty(Reflect.apply(call, client, given), 'toString', toString);
}
