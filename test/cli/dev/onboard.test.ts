import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import type { System } from '../../../src/cli/dev/bring-up.ts';
import { commandsOf, homeFolder, paste, spawnDev } from '../../support/bin/dev.ts';

vi.setConfig({ testTimeout: 180_000 });

/** Starts with --onboard, and pastes the first of its two commands with this domain. */
async function bootstrapped(home: string, domain: string, options: readonly string[] = []) {
  const dev = spawnDev(home, ['--onboard', ...options]);
  await dev.until('waiting for Bootstrap …');
  const [bootstrap = '', finish = ''] = commandsOf(dev.lines);
  const [answer = ''] = paste(home, [bootstrap.replace('"localhost"', `"${domain}"`)]);
  await dev.until('waiting for /finish …');
  return { ...dev, finish, root: (JSON.parse(answer) as { ca_pubkey: string }).ca_pubkey };
}

function parentOf(pid: string): number | null {
  try {
    return Number(/^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  } catch {
    return null;
  }
}

const systemIn = (folder: string): System => JSON.parse(readFileSync(join(folder, 'system.json'), 'utf8')) as System;

test('--onboard starts anew each time, and goes on to an agent whatever the domain', async () => {
  const home = homeFolder();
  const first = await bootstrapped(home, 'localhost');
  await expect(spawnDev(home, ['--onboard']).until('ready')).rejects.toThrow('already running in ~/.dstack-onboard');
  const { pid } = first.process;
  const children = readdirSync('/proc').filter((other) => /^\d+$/.test(other) && parentOf(other) === pid);
  expect(children).toHaveLength(2);
  first.process.kill('SIGINT');
  expect(await first.ended).toEqual([0, null]);
  expect(children.map(parentOf)).toEqual([null, null]);

  const second = await bootstrapped(home, 'kms.example.com');
  paste(home, [second.finish]);
  await second.until('ready');
  const { kmsRoot, kmsCa, kmsUrl, agentUrl } = systemIn(join(home, '.dstack-onboard'));
  expect(kmsRoot).toBe(second.root);
  expect(kmsRoot).not.toBe(first.root);
  expect(paste(home, commandsOf(second.lines).slice(2, 3))[0]).toMatch(/"key": ?"[0-9a-f]{64}"/);
  for (const host of ['localhost', '127.0.0.1'])
    for (const url of [kmsUrl, agentUrl])
      expect(paste(home, [`curl -sS --cacert '${kmsCa}' https://${host}:${new URL(url).port}/`])[0]).toContain('<html');
  expect(readdirSync(home)).not.toContain('.dstack-dev');
});

test('of two starts at once, one gets the folder', async () => {
  const home = homeFolder();
  const starts = [1, 2].map(() => spawnDev(home, ['--onboard']).until('waiting for Bootstrap …'));
  const failures = (await Promise.allSettled(starts)).flatMap((one) => ('reason' in one ? [String(one.reason)] : []));
  expect(failures).toEqual([expect.stringContaining('already running')]);
});

test('a folder of --dir keeps the keys of its Bootstrap, even without /finish', async () => {
  const home = homeFolder();
  const folder = join(home, 'mine');
  const first = await bootstrapped(home, '127.0.0.2', ['--dir', folder]);
  first.process.kill('SIGINT');
  await first.ended;
  await expect(spawnDev(home, ['--onboard', '--dir', folder]).until('ready')).rejects.toThrow('leave out --onboard');
  await spawnDev(home, ['--dir', folder]).until('ready');
  expect(systemIn(folder).kmsRoot).toBe(first.root);
});

test('--onboard empties no folder that `dstack dev` did not make', async () => {
  const home = homeFolder();
  const folder = join(home, '.dstack-onboard');
  mkdirSync(folder);
  writeFileSync(join(folder, 'notes'), '');
  await expect(spawnDev(home, ['--onboard']).until('ready')).rejects.toThrow('was not made by `dstack dev`');
  expect(readdirSync(folder)).toEqual(['notes']);
});
