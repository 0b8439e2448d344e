// A numbered policy file, which releases store since 0.6.0, and what `send-policy` and a KMS remember of it.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type Checkout, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { hashOf } from './practice-fleet.ts';
import { getKey, withKms } from './services.ts';

const MASTER = 'numbered/master.json';
const COPY = 'numbered/copy.json';
/** The master as it was sent the first time. */
const EARLIER = 'numbered/earlier.json';
const KEYS = 'numbered/keys';

/** The arguments of `dstack policy allow` and `revoke` for a version of an application that never runs. */
export const versionOf = (name: string): string => `--app-id ${'c3'.repeat(20)} --compose-hash ${hashOf(name)}`;

/** Gives another KMS the root keys of the development system, and a log of its own. */
export function copyKeys(to: string): void {
  cpSync('dev/kms-keys', to, { recursive: true, filter: (path) => !/^audit$|\.sock$/.test(basename(path)) });
}

/** The revisions that the KMS with these keys has on record, without the names of their policies. */
export async function recordedRevisions(checkout: Checkout, certDir: string): Promise<unknown[]> {
  const { record } = await checkout.call('readServedRecord', { certDir, persist: true, audit: {} });
  return Object.values(record.policyRevisions);
}

/** Starts a KMS on these keys, and returns the key that it gives, or the code of its refusal. */
export function askKms(checkout: Checkout, keys: string, authApi: object): Promise<{ key?: string; code?: string }> {
  return withKms(checkout, { keys, core: { auth_api: authApi } }, async (url) => {
    const { key, code } = await getKey(url, 'app');
    return key === undefined ? { code } : { key };
  });
}

const askUnder = (checkout: Checkout, path: string) =>
  askKms(checkout, KEYS, { type: 'file', file: { path: resolve(path) } });

function send(checkout: Checkout, status: number): string {
  const result = spawnSync(join(checkout.root, 'deploy/policy/send-policy'), [MASTER, COPY], { encoding: 'utf8' });
  assert.equal(result.status, status, result.stderr);
  return result.stderr;
}

export async function writePolicyRevisions(release: Checkout): Promise<void> {
  mkdirSync('numbered');
  cpSync('dev/policy.json', MASTER);
  await release.dstack(`policy renumber --policy ${MASTER}`);
  await release.dstack(`policy allow ${versionOf('revoked')} --gcp-project 123456789012 --policy ${MASTER}`);
  for (const path of [COPY, EARLIER]) cpSync(MASTER, path);
  send(release, 0);
  await release.dstack(`policy allow ${versionOf('kept')} --platform tdx --policy ${MASTER}`);
  await release.dstack(`policy revoke ${versionOf('revoked')} --policy ${MASTER}`);
  send(release, 0);
  copyKeys(KEYS);
  assert.ok('key' in (await askUnder(release, COPY)));
}

export async function readPolicyRevisions(checkout: Checkout, observer: Observer): Promise<void> {
  observer.value('the revision that a KMS has seen of its file', await recordedRevisions(checkout, KEYS));
  observer.value('a numbered policy', await observer.command('policy list', `--policy ${MASTER}`));
  assert.ok('code' in (await askUnder(checkout, EARLIER)));

  // Only the record of the last sending shows that this master is old, since the copy has gone back too.
  const newest = readFileSync(MASTER);
  for (const path of [MASTER, COPY]) cpSync(EARLIER, path);
  assert.match(send(checkout, 1), /lacks revision 4/);
  // Only the sums of earlier sendings show that this copy has no edit of its own.
  writeFileSync(MASTER, newest);
  await observer.command('policy allow', `${versionOf('later')} --policy ${MASTER}`);
  send(checkout, 0);
  const { revision, lineage } = readJson(COPY);
  observer.value('a numbered policy after an edit', { revision, lineage });
  const answer = await askUnder(checkout, COPY);
  assert.ok('key' in answer);
  observer.value('the key under the edited policy', answer);
}
