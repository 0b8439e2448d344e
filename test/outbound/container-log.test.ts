import { PassThrough } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import type { LogPiece } from '../../src/guest-agent/containers.js';
import { ContainerLogDecoder, renderedLog } from '../../src/outbound/container-log.js';

const asText = ({ message }: Pick<LogPiece, 'message'>): string => Buffer.from(message).toString();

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
  const { text } = renderedLog(log, asText);
  log.write('one\n');
  setImmediate(() => log.destroy(new Error('the engine stopped')));
  expect(await textOf(text)).toBe('one\n{"error":"the engine stopped"}\n');
});

it('an error of the engine is a line of its own, and the frames after it are decoded', async () => {
  const frame = (stream: number, text: string): Buffer =>
    Buffer.concat([Uint8Array.of(stream, 0, 0, 0, 0, 0, 0, text.length), Buffer.from(text)]);
  const log = new PassThrough().end(Buffer.concat([frame(1, 'one\n'), frame(3, 'disk failed\n'), frame(2, 'two\n')]));
  expect(await textOf(renderedLog(log, asText).text)).toBe('one\n{"error":"disk failed"}\ntwo\n');
});

it('a silent log ends, and so does a reader that does not read', async () => {
  const silent = new PassThrough();
  expect(await textOf(renderedLog(silent, asText, 20).text)).toBe('');
  await expect.poll(() => silent.destroyed).toBe(true);
  const busy = new PassThrough();
  renderedLog(busy, asText, 20);
  busy.write('one\n');
  await expect.poll(() => busy.destroyed).toBe(true);
});
