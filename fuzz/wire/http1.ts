import type { RandomSource, StructuredMutator } from '../engine/target.ts';
import { anyCall, type WireCall } from './calls.ts';

type Headers = (readonly [name: string, value: string])[];

/** Invalid headers; each entry is complete lines. */
const BROKEN_LINES = [
  'host: a\r\nhost: b',
  'host:',
  'x-folded: a\r\n b\r\n\tc',
  'x-nul: a\u0000b',
  'x y: z',
  ': nameless',
  'colonless',
  'x-return: a\rb',
  'x-high: \u00ff\u00fe',
  'transfer-encoding: chunked',
  'transfer-encoding: gzip, chunked',
  'transfer-encoding: identity',
  'transfer-encoding : chunked',
  'content-length: 3\r\ncontent-length: 4',
  'content-length: 3, 3',
  'content-length: +3',
  'content-length: 18446744073709551617',
  'connection: upgrade, http2-settings\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABkAAQAAP__',
  'connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: AAAA',
  'trailer: x-after',
  `x-long: ${'a'.repeat(17_000)}`,
  Array.from({ length: 2100 }, (_, i) => `x${i}: `).join('\r\n'),
];

const CHUNK_SIZES = [
  '0',
  '00000003',
  '3',
  '3;name=value',
  '3 ',
  'ffffffff',
  'fffffffffffffffff',
  '-1',
  '',
  '0x3',
  '3;' + 'e'.repeat(17_000),
];

/** One to twenty requests on one connection, some of them with one defect. Ignores its input. */
export const freshHttp1: StructuredMutator = (_input, random) => {
  const count = random.pick([1, 1, 1, 2, 3, 20]);
  const requests = Array.from({ length: count }, () => requestBytes(anyCall(random), random));
  return Buffer.concat([Uint8Array.of(random.below(256)), ...requests]);
};

function requestBytes(call: WireCall, random: RandomSource): Uint8Array {
  const odd = random.below(2) === 0;
  const target = odd
    ? random.pick([
        call.path,
        `http://localhost${call.path}`,
        `HTTP://[::1]:80${call.path}#a`,
        `localhost:80`,
        `${call.path} `,
        `/${'a'.repeat(random.below(20_000))}`,
      ])
    : call.path;
  const version = odd
    ? random.pick(['HTTP/1.1', 'HTTP/1.1', 'HTTP/1.0', 'HTTP/2.0', 'HTTP/1.', 'ICE/1.0', ''])
    : 'HTTP/1.1';
  const { framing, body } = framed(call.body, random);
  const lines = [
    ...[...call.headers, ...framing].map(([name, value]) => `${name}: ${value}`),
    ...(odd ? [random.pick(BROKEN_LINES)] : ['host: localhost']),
  ];
  const end = odd ? random.pick(['\r\n', '\r\n', '\r\n', '\n', '\r']) : '\r\n';
  return Buffer.concat([
    Buffer.from([`${call.method} ${target} ${version}`, ...lines, '', ''].join(end), 'latin1'),
    body,
  ]);
}

/** A body with its length, without one, with a wrong one, or in chunks. */
function framed(body: Uint8Array, random: RandomSource): { readonly framing: Headers; readonly body: Uint8Array } {
  const length = (value: number): Headers => [['content-length', String(value)]];
  switch (random.below(8)) {
    case 0:
      return { framing: [], body };
    case 1:
      return { framing: length(Math.max(0, body.length + random.pick([-1, 1, 100]))), body };
    case 2:
      return { framing: [['transfer-encoding', 'chunked']], body: chunked(body, random) };
    case 3:
      return { framing: [['transfer-encoding', 'chunked']], body: brokenChunks(body, random) };
    default:
      return { framing: length(body.length), body };
  }
}

function chunked(body: Uint8Array, random: RandomSource): Uint8Array {
  const size = 1 + random.below(Math.max(1, body.length));
  const parts: Uint8Array[] = [];
  for (let at = 0; at < body.length; at += size) {
    const chunk = body.subarray(at, at + size);
    parts.push(
      Buffer.from(`${chunk.length.toString(16)}${random.pick(['', ';a=b', ';a="b;c"'])}\r\n`),
      chunk,
      Buffer.from('\r\n'),
    );
  }
  return Buffer.concat([...parts, Buffer.from(random.pick(['0\r\n\r\n', '0\r\nx-after: a\r\n\r\n']))]);
}

function brokenChunks(body: Uint8Array, random: RandomSource): Uint8Array {
  return Buffer.concat([
    Buffer.from(`${random.pick(CHUNK_SIZES)}\r\n`),
    body.subarray(0, random.pick([3, body.length])),
    Buffer.from(random.pick(['\r\n0\r\n\r\n', '\r\n0\r\n', '', '0\r\n\r\n'])),
  ]);
}

/** Removes, repeats or moves lines of a request. */
export const mutateLines: StructuredMutator = (input, random) => {
  const lines = Buffer.from(input.subarray(1)).toString('latin1').split('\r\n');
  const at = random.below(lines.length);
  const [line = ''] = lines.splice(at, 1);
  const copies = random.pick([0, 1, 2, 30]);
  lines.splice(random.below(lines.length + 1), 0, ...Array.from({ length: copies }, () => line));
  return Buffer.concat([input.subarray(0, 1), Buffer.from(lines.join('\r\n'), 'latin1')]);
};

/** Identifies a kind of answer by its statuses and the texts of refusals. */
export function http1Signature(answer: Buffer): string {
  return signatureOfText(answer, /HTTP\/1\.1 \d{3}/g);
}

export function signatureOfText(answer: Buffer, statuses: RegExp): string {
  const text = answer.toString('latin1');
  const texts = [...text.matchAll(/"(?:message|error|code)":\s?"((?:[^"\\]|\\.){0,60})/g)].map(([, words = '']) =>
    words.replaceAll(/[\d'"`].*/g, ''),
  );
  return [...new Set([...(text.match(statuses) ?? []), ...texts])].join('|');
}
