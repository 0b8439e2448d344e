import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { defaultAddonPath } from '../../src/native/addon-path.ts';

// Every tenth block stays, so that malloc cannot simply shorten its heap.
const SCRIPT = `const addon = require(process.argv[1]);
  const blocks = Array.from({ length: 2000 }, () => new Uint8Array(50_000).fill(1)).filter((_, at) => at % 10 === 9);
  setImmediate(() => {
    gc();
    const before = process.memoryUsage.rss();
    addon.trimHeap();
    console.log((before - process.memoryUsage.rss()) / 2 ** 20, blocks.length);
  });`;

test('gives freed blocks back to the system', () => {
  const options = ['--expose-gc', '--no-concurrent-array-buffer-sweeping'];
  const printed = execFileSync(process.execPath, [...options, '-e', SCRIPT, defaultAddonPath()], { encoding: 'utf8' });
  expect(Number.parseFloat(printed)).toBeGreaterThan(50);
});
