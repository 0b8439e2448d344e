// A numbered policy file, which releases store since 0.6.0, and what a KMS remembers of it.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import { type Checkout, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { hashOf } from './practice-fleet.ts';
import { getKey, withKms } from './services.ts';

const POLICY = 'numbered/master.json';
/** An earlier revision. */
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

export async function writePolicyRevisions(release: Checkout): Promise<void> {
  mkdirSync('numbered');
  cpSync('dev/policy.json', POLICY);
  await release.dstack(`policy renumber --policy ${POLICY}`);
  await release.dstack(`policy allow ${versionOf('revoked')} --gcp-project 123456789012 --policy ${POLICY}`);
  cpSync(POLICY, EARLIER);
  await release.dstack(`policy allow ${versionOf('kept')} --platform tdx --policy ${POLICY}`);
  await release.dstack(`policy revoke ${versionOf('revoked')} --policy ${POLICY}`);
  copyKeys(KEYS);
  assert.ok('key' in (await askUnder(release, POLICY)));
}

export async function readPolicyRevisions(checkout: Checkout, observer: Observer): Promise<void> {
  observer.value('the revision that a KMS has seen of its file', await recordedRevisions(checkout, KEYS));
  observer.value('a numbered policy', await observer.command('policy list', `--policy ${POLICY}`));
  assert.ok('code' in (await askUnder(checkout, EARLIER)));

  await observer.command('policy allow', `${versionOf('later')} --policy ${POLICY}`);
  const { revision, lineage } = readJson(POLICY);
  observer.value('a numbered policy after an edit', { revision, lineage });
  const answer = await askUnder(checkout, POLICY);
  assert.ok('key' in answer);
  observer.value('the key under the edited policy', answer);
}
