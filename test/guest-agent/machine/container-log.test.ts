import { PassThrough, Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import type { LogPiece } from '../../../src/guest-agent/containers.ts';
import { type LogRequest, parseLogRequest } from '../../../src/guest-agent/handlers/log-request.ts';
import { ContainerLogDecoder, renderedLog } from '../../../src/guest-agent/machine/container-log.ts';

const asText = ({ message }: Pick<LogPiece, 'message'>): string => Buffer.from(message).toString();
const plain = { render: asText, flush: () => '' };

it('a container with a terminal has no headers', () => {
  const pieces = new ContainerLogDecoder().push(Buffer.from('a\r\n'));
  expect(pieces.map((piece) => [piece.channel, asText(piece)])).toEqual([['console', 'a\r\n']]);
});

it('a piece of any length is kept in small parts', () => {
  const decoder = new ContainerLogDecoder();
  decoder.push(Uint8Array.of(1, 0, 0, 0, 0xff, 0xff, 0xff, 0xff));
  const chunk = Buffer.alloc(100_000, 'x');
  let passed = 0;
  for (let i = 0; i < 10; i++) for (const { message } of decoder.push(chunk)) passed += message.length;
  expect(1_000_000 - passed).toBeLessThan(65_536);
});

it('the last line says why the engine broke off', async () => {
  const log = new PassThrough();
  const { text } = renderedLog(log, plain);
  log.write('one\n');
  setImmediate(() => log.destroy(new Error('the engine stopped')));
  expect(await textOf(text)).toBe('one\n{"error":"the engine stopped"}\n');
});

it('an error of the engine is a line of its own, and the frames after it are decoded', async () => {
  const frame = (stream: number, text: string): Buffer =>
    Buffer.concat([Uint8Array.of(stream, 0, 0, 0, 0, 0, 0, text.length), Buffer.from(text)]);
  const log = new PassThrough().end(Buffer.concat([frame(1, 'one\n'), frame(3, 'disk failed\n'), frame(2, 'two\n')]));
  expect(await textOf(renderedLog(log, plain).text)).toBe('one\n{"error":"disk failed"}\ntwo\n');
});

it('a silent log ends, and so does a reader that does not read', async () => {
  const silent = new PassThrough();
  expect(await textOf(renderedLog(silent, plain, 20).text)).toBe('');
  await expect.poll(() => silent.destroyed).toBe(true);
  const busy = new PassThrough();
  renderedLog(busy, plain, 20);
  busy.write('one\n');
  await expect.poll(() => busy.destroyed).toBe(true);
});

function framed(channel: number, bytes: Uint8Array): Buffer {
  const header = Buffer.from([channel, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(bytes.length, 4);
  return Buffer.concat([header, bytes]);
}

function shown(query: string, chunks: readonly Uint8Array[]): Promise<string> {
  const { renderer } = parseLogRequest(new URLSearchParams(query), 0) as LogRequest;
  return textOf(renderedLog(Readable.from(chunks), renderer).text);
}

it('keeps a character that the engine cut, also with the other channel in between', async () => {
  const line = `ab${'日本語'.repeat(4000)}\n`;
  const bytes = Buffer.from(line);
  const [first, second] = [framed(1, bytes.subarray(0, 16_384)), framed(1, bytes.subarray(16_384))];
  expect(await shown('text&bare', [first, second])).toBe(line);
  const lines = (await shown('text', [first, framed(2, Buffer.from('é\n')), second])).trim().split('\n');
  const messages = lines.map((one) => (JSON.parse(one) as { message: string }).message);
  expect([`${messages[0]}${messages[2]}`, messages[1]]).toEqual([line, 'é\n']);
});

it("shows a terminal's output alike wherever it is cut", async () => {
  const output = 'héllo \u001B[31m✓ done\u001B[0m \u001B]8;;https://example.com\u001B\\link\u001B]8;;\u0007\n';
  const bytes = Buffer.from(output);
  for (let first = 1; first < bytes.length; first++)
    for (const second of [first + 1, first + 8]) {
      const chunks = [bytes.subarray(0, first), bytes.subarray(first, second), bytes.subarray(second)];
      expect(await shown('text&bare', chunks)).toBe('héllo ✓ done link\n');
      expect(await shown('text&bare&ansi', chunks)).toBe(output);
    }
});

it('marks a character that the end of the log cut off', async () => {
  expect(await shown('text&bare', [framed(1, Buffer.from('a日').subarray(0, 3))])).toBe('a\uFFFD');
});

it('says why the engine broke off inside a frame', async () => {
  const log = new PassThrough();
  const { text } = renderedLog(log, plain);
  log.write(Buffer.concat([framed(1, Buffer.from('one\n')), framed(1, Buffer.alloc(200)).subarray(0, 10)]));
  setImmediate(() => log.destroy(new Error('the engine stopped')));
  expect(await textOf(text)).toBe('one\n{"error":"the engine stopped"}\n');
});
