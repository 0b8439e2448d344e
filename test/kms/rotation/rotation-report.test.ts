import { expect, it } from 'vitest';
import { NO_EPOCH_LOGS } from '../../../src/kms/audit/epoch-log-files.ts';
import type { AppRecord } from '../../../src/kms/keys/stored-epochs.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { appEpochReport } from '../../../src/kms/rotation/rotation-report.ts';
import { guardsOf } from '../../support/kms/guards.ts';
import { rootsOf, servedOf } from '../../support/kms/held-roots.ts';

it('the first report shows a version that a peer blocks only when it is asked', async () => {
  const lookUp = async () => ({ appEpoch: 1, leakedAppEpoch: 0 });
  const epochSource = {
    kind: 'asked',
    lookUp,
    leakedAppEpoch: async () => 0,
    nextLeakMarks: async () => ({}),
    unlistedPolicy: () => '',
  } as const;
  const authorizer = { ...createDevPolicy(''), appEpoch: async () => 1, epochSource };
  const keyring = new Keyring(rootsOf('A'), 0);
  let shown: AppRecord = { appEpoch: 0 };
  const peers = {
    look: async () => void (shown = { appEpoch: 1, leak: { appEpoch: 0, versions: ['old'] } }),
    recordOf: () => shown,
    settled: async () => {},
    problemsOf: () => [],
    uncompared: [],
  };
  const logs = { ...NO_EPOCH_LOGS, versionsBeforeMark: async () => [{ name: 'old', firstEpoch: 1, lastEpoch: 1 }] };
  const guards = guardsOf(servedOf('A').served, authorizer, () => keyring, peers);
  const sources = { ...guards, peers, logs, policy: {}, rules: { authorizer } };
  const { problems, notes } = await appEpochReport(keyring, 'app', sources as never);
  expect(notes).toContainEqual(expect.stringContaining('sees no lost disk'));
  expect(problems).toContainEqual(expect.stringMatching(/^version old.* is blocked/));
  expect(problems).toContainEqual(expect.stringContaining('has no whole audit log'));
});

it('the check of an application fails when the policy gives no answer', async () => {
  const authorizer = { ...createDevPolicy(''), appEpoch: () => Promise.reject(new Error('timed out')) };
  const keyring = new Keyring(rootsOf('A'), 0);
  const guards = guardsOf(servedOf('A').served, authorizer, () => keyring);
  const peers = { look: async () => {}, problemsOf: () => [], uncompared: [] };
  const sources = { ...guards, peers, logs: NO_EPOCH_LOGS, policy: {}, rules: { authorizer } };
  const { problems } = await appEpochReport(keyring, 'app', sources as never);
  expect(problems).toContain('the policy did not say which app epoch is current: timed out');
});
