import { Console } from 'node:console';
import { Writable } from 'node:stream';
import { format, inspect } from 'node:util';
import { pino } from 'pino';
import { expect, vi } from 'vitest';

type Conversion = (secret: object) => string;

function written(log: (stream: Writable) => void): string {
  let text = '';
  log(new Writable({ write: (chunk, _, done) => ((text += String(chunk)), done()) }));
  return text;
}
const toPino = (stream: Writable) => pino({ base: null, timestamp: false }, stream);

/** These may give the secret of a key, as in every release. */
const AS_TEXT: Readonly<Record<string, Conversion>> = {
  String,
  template: (secret) => `${secret}`,
  plus: (secret) => '' + secret,
  join: (secret) => [secret].join(),
  'format %s': (secret) => format('%s', secret),
  TextEncoder: (secret) => Buffer.from(new TextEncoder().encode(secret as never)).toString(),
};

const FOR_LOGS: Readonly<Record<string, Conversion>> = {
  inspect: (secret) => inspect(secret),
  'inspect of a container': (secret) => inspect(new Map([['a', [{ secret }]]]), { depth: null }),
  'console.log': (secret) => written((stream) => new Console(stream).log(secret)),
  'console.log %s %o %j': (secret) => written((stream) => new Console(stream).log('%s %o %j', secret, secret, secret)),
  'pino, as a field': (secret) => written((stream) => toPino(stream).info({ a: { secret } }, 'text')),
  'pino, in a child': (secret) => written((stream) => toPino(stream).child({ secret }).info('text')),
  'pino %s %o': (secret) => written((stream) => toPino(stream).info('%s %o', secret as never, secret)),
};

/** These keep the whole secret, since programs store it so. */
const COPIES: Readonly<Record<string, Conversion>> = {
  JSON: (secret) => JSON.stringify(secret),
  spread: (secret) => JSON.stringify({ ...secret }),
  structuredClone: (secret) => JSON.stringify(structuredClone(secret)),
};

function shows(text: string, secret: Uint8Array | string): boolean {
  if (typeof secret === 'string')
    return text.includes(
      secret
        .trim()
        .split(/[\n.]/)
        .toSorted((a, b) => b.length - a.length)[0] ?? '',
    );
  const numbers = text.replaceAll(/"\d+":|\s/g, '');
  return numbers.includes(secret.subarray(0, 8).join()) || text.includes(Buffer.from(secret).toString('hex'));
}

/** Tries every implicit conversion of JavaScript on two secrets of one kind. */
export async function expectNoConstant<T extends object>(
  get: (name: string) => Promise<T>,
  secretOf: (holder: T) => Uint8Array | string,
): Promise<void> {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  const promise = get('one');
  expect(() => `${promise}`).toThrow('await it');
  const [one, other] = [await promise, await get('other')];
  for (const [name, convert] of Object.entries(AS_TEXT)) {
    expect(convert(one).slice(0, 12), name).not.toBe(convert(other).slice(0, 12));
    if (one instanceof Uint8Array) expect(convert(one), name).toBe(Array.from(one).join());
    else expect(convert(one), name).toMatch(/^[0-9A-Za-z]{32}$/);
  }
  for (const [name, convert] of Object.entries(FOR_LOGS)) {
    expect(convert(one), name).not.toBe(convert(other));
    expect([shows(convert(one), secretOf(one)), convert(one).includes(String(one))], name).toEqual([false, false]);
  }
  // crypto-js reads these two.
  expect(Reflect.get(one, 'sigBytes')).toBe(32);
  expect(Reflect.get(one, 'words')).not.toEqual(Reflect.get(other, 'words'));
  expect(inspect(one).slice(0, 8)).not.toBe(inspect(other).slice(0, 8));
  for (const [name, convert] of Object.entries(COPIES)) expect(shows(convert(one), secretOf(one)), name).toBe(true);
}
