// The workstation's part of a fleet's backup, which releases store since 0.6.0, and a holder's share of it.
import assert from 'node:assert/strict';
import { globSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Checkout } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { hashOf } from './practice-fleet.ts';

const FLEET_FILE = 'replicated/fleet.toml';

async function newestBackup(checkout: Checkout): Promise<string> {
  return resolve(await checkout.call('lastBackup', await checkout.call('readFleetFile', FLEET_FILE)), '..');
}

/** For commands that write into the working directory. */
export async function inFolder(folder: string, work: () => Promise<unknown>): Promise<void> {
  const before = process.cwd();
  mkdirSync(folder, { recursive: true });
  process.chdir(folder);
  await work().finally(() => process.chdir(before));
}

export async function writeShare(release: Checkout): Promise<void> {
  const backup = await newestBackup(release);
  await inFolder('holder', () =>
    release.dstack(`fleet recover ${backup} --identity ../replicated/holders/alice.key`, 4),
  );
}

/** One share is the release's, and the other is opened now. */
export async function recoverWorkstation(checkout: Checkout, observer: Observer): Promise<void> {
  const backup = await newestBackup(checkout);
  const shares = '--share ../holder/alice.share --identity ../replicated/holders/bob.key';
  await inFolder('recovered', () => observer.command('fleet recover', `${backup} ${shares}`));
  const files = globSync('**', { cwd: 'recovered' }).filter((path) => statSync(`recovered/${path}`).isFile());
  for (const path of files) {
    const text = readFileSync(`recovered/${path}`, 'utf8');
    assert.equal(text, readFileSync(`replicated/${path}`, 'utf8'), path);
    observer.value(`recovered ${path}`, hashOf(text));
  }
}
