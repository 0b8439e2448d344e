import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { ReplicaWatch } from '../../../src/kms/status/replica-watch.ts';
import { settingsDigest } from '../../../src/kms/replicas/settings-digest.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { peerWithMeta } from '../../support/kms/peer-with-meta.ts';
import { SILENT } from '../../../src/lib/log/log.ts';

const root = generateRootKeys(randomBytes, 1e9);
const [OWN, OTHER] = [hex(root.k256.publicKey), '02'.repeat(33)];
const settings = new Map([['core.auth_api.type', 'webhook']]);
const HOLDERS = { threshold: 2, holders: [{ name: 'a', recipient: 'a' }] };
const meta = (replica = {}, more = {}) => ({
  k256_pubkey: OWN,
  held_root_hashes: [rootEpochHash([root])],
  replica: {
    root_epoch: 0,
    policy_digest: 'p',
    settings_digest: hex(settingsDigest(settings)),
    backup_receipt: '',
    ...replica,
  },
  ...more,
});
const AHEAD = { k256_pubkey: OTHER, earlier_k256_pubkeys: [OWN] };

/** A watch that has got these responses, a minute apart. */
async function after(...responses: unknown[]): Promise<ReplicaWatch> {
  let round = 0;
  const watch = new ReplicaWatch({
    peers: [peerWithMeta(() => responses[round])],
    own: async () => ({ roots: [root], settings, policyDigest: 'p' }),
    learn: async () => {},
    now: () => round * 60_000,
    log: SILENT,
  });
  for (; round < responses.length; round++) await watch.look();
  return watch;
}

it.each([
  ['an equal peer', meta(), [], /^$/],
  ["upstream's KMS", { k256_pubkey: OWN }, [], /upstream dstack/],
  ["upstream's KMS that is ahead", AHEAD, ['roots'], /upstream dstack/],
  ['a foreign policy service', meta({ policy_digest: '' }), [], /no digest/],
  ['a pending root', meta({}, { held_root_hashes: [rootEpochHash([root]), 'ab'] }), ['roots'], /^$/],
  ['a second bootstrap', meta({}, { k256_pubkey: OTHER }), ['roots'], /another first root/],
  ['a malformed response', meta({ settings_digest: 'x' }), [], /no answer/],
])('compares itself with %s', async (_, response, differences, why) => {
  const { comparisons } = await after(response);
  expect(comparisons).toEqual([{ url: 'peer', differences, notCompared: expect.stringMatching(why) }]);
});

it.each([
  ['xx', undefined],
  ['xxx', 'warning'],
  ['x-x', 'warning'],
  ['xx=x', undefined],
  ['xxx=', undefined],
  ['xxx-', undefined],
])('after rounds %s (x differs, = equal, - silent) readiness is %s', async (rounds, status) => {
  const responses = rounds.split('').map((kind) => ({ x: meta({ policy_digest: 'q' }), '=': meta() })[kind]);
  expect((await after(...responses)).problem()?.status).toBe(status);
});

it.each([
  ['was ahead before it fell silent', [AHEAD, null], /epoch 1/],
  ['shows the root on which applications stay', [meta({ root_epoch: 1 }, { later_k256_pubkeys: [OTHER] })], /epoch 1/],
  ['went back', [meta({}, { later_k256_pubkeys: [OTHER] })], /^$/],
  ['has another threshold', [meta({}, { backup: { ...HOLDERS, threshold: 3 } })], /other holders/],
  ['had other holders and was stopped', [meta({}, { backup: { ...HOLDERS, threshold: 3 } }), null], /^$/],
  ['has the same holders', [meta({}, { backup: HOLDERS })], /^$/],
  ['has no holders', [meta()], /^$/],
])('judges a backup when a peer %s', async (_, responses, problem) => {
  expect((await after(...responses)).backupProblems([root], HOLDERS).join()).toMatch(problem);
});
