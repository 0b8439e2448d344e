import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { pinnedVersion, root } from '../support/packed-package.js';

// `npm run test:interop -- nodes` has real older versions. Here the first process only claims to be one.
const PROGRAM = `
import { goOnInCurrentNode } from './current-node.mjs';
if (process.ppid === ${process.pid}) Object.defineProperty(process.versions, 'node', { value: '20.0.0' });
await goOnInCurrentNode();
process.on('SIGINT', () => process.exit(7));
if (process.argv[2] === 'serve') setTimeout(() => undefined, 60_000);
console.log(process.versions.node);
`;

/** Starts the program in a package without the addon, and waits until it runs on the current Node. */
async function start(...args: string[]): Promise<ChildProcessWithoutNullStreams> {
  const folder = mkdtempSync(join(tmpdir(), 'current-node-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const node = join(folder, `node_modules/node-${process.platform}-${process.arch}`);
  mkdirSync(join(node, 'bin'), { recursive: true });
  writeFileSync(join(node, 'package.json'), JSON.stringify({ version: pinnedVersion }));
  symlinkSync(process.execPath, join(node, 'bin/node'));
  cpSync(join(root, 'bin'), join(folder, 'bin'), { recursive: true });
  writeFileSync(join(folder, 'bin/program.mjs'), PROGRAM);
  const child = spawn(process.execPath, [join(folder, 'bin/program.mjs'), ...args]);
  expect(String(await once(child.stdout, 'data'))).toBe(`${process.versions.node}\n`);
  return child;
}

test('an older Node switches without the addon, silently', async () => {
  const child = await start();
  expect(await Promise.all([text(child.stderr), once(child, 'close')])).toEqual(['', [0, null]]);
});

test.each([
  ['SIGINT', [7, null]],
  ['SIGTERM', [null, 'SIGTERM']],
  ['SIGKILL', [null, 'SIGKILL']],
] as const)('%s ends both processes', async (signal, outcome) => {
  const child = await start('serve');
  child.kill(signal);
  // The pipes close when the second process has ended too.
  expect(await once(child, 'close')).toEqual(outcome);
});
