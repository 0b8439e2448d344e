import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { descriptorOutput } from '../../src/daemon/standard-error.ts';
import { loadNative } from '../../src/native/loader.ts';

function relayTo(path: string) {
  const file = openSync(path, 'w');
  const relay = loadNative().relayWrites({ fd: file });
  closeSync(file);
  return { ...relay, output: descriptorOutput(relay.fd) };
}

function newPath(): string {
  const folder = mkdtempSync(join(tmpdir(), 'relay-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, 'log');
}

test('bytes reach the file in order, and are counted once they are there', async () => {
  const path = newPath();
  const { fd, output, written } = relayTo(path);
  onTestFinished(() => closeSync(fd));
  const text = Buffer.from(Array.from({ length: 50_000 }, (_, at) => `${at}\n`).join(''));
  for (let at = 0; at < text.length;) at += output.take(text.subarray(at));
  await expect.poll(written).toBe(text.length);
  expect(readFileSync(path).equals(text)).toBe(true);
});

test('a file that takes nothing fills the pipe, and the writer does not wait', () => {
  const { fd, output, written } = relayTo('/dev/full');
  onTestFinished(() => closeSync(fd));
  const bytes = Buffer.alloc(4 << 20);
  expect(output.take(bytes)).toBeLessThan(bytes.length);
  expect(written()).toBe(0);
});

test('the thread and its descriptors end with the pipe', async () => {
  const descriptors = (): number => readdirSync('/proc/self/fd').length;
  const before = descriptors();
  closeSync(relayTo(newPath()).fd);
  await expect.poll(descriptors).toBeLessThanOrEqual(before);
});
