import { Console } from 'node:console';
import { Writable } from 'node:stream';
import { inspect } from 'node:util';
import { pino } from 'pino';
import { expect } from 'vitest';

type Conversion = (secret: object) => string;

function written(log: (stream: Writable) => void): string {
  let text = '';
  log(new Writable({ write: (chunk, _, done) => ((text += String(chunk)), done()) }));
  return text;
}
const toPino = (stream: Writable) => pino({ base: null, timestamp: false }, stream);

const AS_TEXT: Readonly<Record<string, Conversion>> = {
  String,
  template: (secret) => `${secret}`,
  plus: (secret) => '' + secret,
  join: (secret) => [secret].join(),
  'toString(hex)': (secret) => (secret as Buffer).toString('hex'),
  toLocaleString: (secret: object) => secret.toLocaleString(),
  URLSearchParams: (secret) => String(new URLSearchParams({ secret: secret as never })),
  TextEncoder: (secret) => Buffer.from(new TextEncoder().encode(secret as never)).toString(),
  JSON: (secret) => JSON.stringify(secret),
  'JSON of a container': (secret) => JSON.stringify({ a: [secret] }),
};

const FOR_LOGS: Readonly<Record<string, Conversion>> = {
  inspect: (secret) => inspect(secret),
  'inspect of a container': (secret) => inspect(new Map([['a', [{ secret }]]]), { depth: null }),
  'console.log': (secret) => written((stream) => new Console(stream).log(secret)),
  'console.log %o %O': (secret) => written((stream) => new Console(stream).log('%o %O', secret, secret)),
};

/** pino writes JSON, and puts a note in place of a value that throws. */
const THROUGH_PINO: Readonly<Record<string, Conversion>> = {
  'as a field': (secret) => written((stream) => toPino(stream).info({ a: { secret } }, 'text')),
  'in a child': (secret) => written((stream) => toPino(stream).child({ secret }).info('text')),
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
export async function expectConcealed<T extends object>(
  get: (name: string) => Promise<T>,
  secretOf: (holder: T) => Uint8Array | string,
): Promise<void> {
  const promise = get('one');
  for (const convert of Object.values(AS_TEXT)) expect(() => convert(promise)).toThrow('await it');
  const [one, other] = [await promise, await get('other')];
  const secret = secretOf(one);
  const remedy = typeof secret === 'string' ? 'use its field' : ".toString('hex')";
  const parts = typeof secret === 'string' ? [] : [secret, secret.slice(0, 16), secret.subarray(0, 16).slice()];
  for (const held of [one, ...parts]) {
    for (const [name, convert] of Object.entries(AS_TEXT)) expect(() => convert(held), name).toThrow(remedy);
    for (const [name, convert] of Object.entries({ ...FOR_LOGS, ...THROUGH_PINO }))
      expect(shows(convert(held), secret), name).toBe(false);
  }
  for (const [name, convert] of Object.entries(FOR_LOGS)) expect(convert(one), name).not.toBe(convert(other));
  // crypto-js reads these two.
  expect(Reflect.get(one, 'sigBytes')).toBe(32);
  expect(Reflect.get(one, 'words')).not.toEqual(Reflect.get(other, 'words'));
  expect(inspect(one).slice(0, 8)).not.toBe(inspect(other).slice(0, 8));
  expect(shows(JSON.stringify(structuredClone(one)), secret)).toBe(true);
}
