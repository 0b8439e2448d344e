// The conversions of a secret (docs/reference/sdk-secrets.md). The KMS client uses this too.
import { createHmac } from 'node:crypto';
import { isUint8Array } from 'node:util/types';

type Secret = Uint8Array | string;
type Use = 'text' | 'log' | 'bytes';

const ALPHABET = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';

/** Gives 64 bytes. Applications may have encrypted data under them, so the formula never changes. */
export function digest(use: Use, secret: Secret): Uint8Array {
  // The secret is the message, so no MAC that an application makes under it gives these bytes. No text has 0xff.
  return createHmac('sha512', Buffer.from(`\xffdstack stand-in ${use}`, 'latin1'))
    .update(secret)
    .digest();
}

/** Gives 32 letters and digits, which neither reveal the secret nor are the same for two secrets. */
function fingerprint(use: Use, secret: Secret): string {
  return Array.from(digest(use, secret).subarray(0, 32), (byte) => ALPHABET[byte % ALPHABET.length]).join('');
}

/**
 * Returns the text that `String(secret)` gave up to SDK 0.1.2, to open data that was encrypted under it. The result is
 * a secret. For new data, use `Buffer.from(key).toString('hex')`.
 */
export function legacyText(
  secret: Uint8Array | { readonly key: Uint8Array | string } | { readonly token: string },
): string {
  if (isUint8Array(secret)) return secret.join();
  const { key, token } = Object(secret) as { readonly key?: unknown; readonly token?: unknown };
  const held = key ?? token;
  if (typeof held === 'string' || isUint8Array(held)) return fingerprint('text', held);
  throw new TypeError('legacyText takes a key, a TLS key or a token, as the client returned it');
}

const method = (value: unknown): PropertyDescriptor => ({ value, writable: true, configurable: true });

/** Templates, `String`, `+` and `JSON.stringify` all call one of these methods. */
function refusingText(message: string): PropertyDescriptorMap {
  const refuse = method(() => {
    throw new TypeError(message);
  });
  return { toString: refuse, toLocaleString: refuse, toJSON: refuse };
}

/**
 * Gives an object or a prototype its conversions. They are no members of the classes, whose types would then need those
 * of Node.
 * @param remedy the code to write where text is needed
 */
export function conceal<T extends object>(target: T, secretOf: (holder: T) => Secret, remedy: string): T {
  function forLog(this: T): string {
    return `${fingerprint('log', secretOf(this))} ${this.constructor.name} (not shown)`;
  }
  return Object.defineProperties(target, {
    ...wordArray((holder: T) => (isUint8Array(holder) ? holder : digest('bytes', secretOf(holder)).subarray(0, 32))),
    ...refusingText(
      `a secret does not turn into text or JSON by itself. Where you need the text, use ${remedy}. For a log, use util.inspect`,
    ),
    [Symbol.for('nodejs.util.inspect.custom')]: method(forLog),
  });
}

/** Does the same for the bytes of a key, and for each part that is cut from them. */
export function concealBytes<T extends Uint8Array>(target: T): T {
  return conceal(Object.defineProperties(target, PARTS), (key) => key, "Buffer.from(key).toString('hex')");
}

const partBy = (name: 'slice' | 'subarray'): PropertyDescriptor =>
  method(function (this: Uint8Array, start?: number, end?: number): Uint8Array {
    return concealBytes(Uint8Array.prototype[name].call(this, start, end));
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
        const bytes = bytesOf(this);
        const padded = Buffer.concat([bytes, Buffer.alloc(3)]);
        return Array.from({ length: Math.ceil(bytes.length / 4) }, (_, at) => padded.readInt32BE(4 * at));
      },
    },
  };
}

/** Without `await`, the result of these methods would be the text "[object Promise]" for every secret. */
export function demandAwait<T extends object>(prototype: T, names: readonly (keyof T & string)[]): void {
  for (const name of names) {
    const refusals = refusingText(`${name} gives a promise: await it`);
    prototype[name] = new Proxy<T[typeof name] & (() => object)>(prototype[name] as never, {
      apply: (call, client, given): object => Object.defineProperties(Reflect.apply(call, client, given), refusals),
    });
  }
}
