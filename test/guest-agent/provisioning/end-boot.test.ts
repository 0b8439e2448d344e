import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { formatRuntimeLogLine } from '../../../src/attestation/event-log/runtime-log.ts';
import { createMeasuredLog } from '../../../src/guest-agent/measured-log.ts';
import { endBoot } from '../../../src/guest-agent/provisioning/end-boot.ts';
import { fixtureKeys } from '../../support/agent-fixture.ts';
import { tdx } from '../../support/kms/callers.ts';
import { agentDirectory } from '../../support/running-agent.ts';

const BOOTING = ['app-id'];
const KMS = { kind: 'kms', url: 'u', pubkey: Uint8Array.of(1), tmpCaKey: '', tmpCaCert: '' } as const;
const USUAL = { logged: BOOTING, keyProvider: KMS, isFetched: false, measuresProvisioning: false, stores: true };

it.each([
  ['fetched keys', { isFetched: true }, ['os-image-hash', 'key-provider', 'app-epoch', 'system-ready'], true],
  [
    'fetched keys after a boot flow',
    { isFetched: true, logged: ['app-id', 'system-ready'] },
    ['os-image-hash', 'key-provider', 'app-epoch', 'system-ready'],
    true,
  ],
  [
    'fetched keys without a file',
    { isFetched: true, stores: false },
    ['os-image-hash', 'key-provider', 'app-epoch', 'system-ready'],
    false,
  ],
  ['a keys file', {}, ['system-ready'], true],
  ['a keys file after a boot flow', { logged: ['app-id', 'system-ready'] }, [], false],
  ['a keys file on a machine that names no application', { logged: [] }, [], false],
  ['keys of no KMS', { keyProvider: { kind: 'none', key: '' } }, [], false],
  [
    'a simulated machine',
    { measuresProvisioning: true, logged: [] },
    ['key-provider', 'app-epoch', 'system-ready'],
    false,
  ],
])('with %s, it measures and stores what the boot lacks', async (_, change, measured, isStored) => {
  const { logged, keyProvider, isFetched, measuresProvisioning, stores } = { ...USUAL, ...change };
  const { path } = agentDirectory();
  const [runtimeEventLog, file] = [join(path, 'events.log'), join(path, 'proof-key.json')];
  writeFileSync(
    runtimeEventLog,
    logged.map((event) => formatRuntimeLogLine({ event, payload: new Uint8Array(), version: 1 })).join(''),
  );
  const evidence = tdx();
  const events = async () => (await evidence.attest(new Uint8Array(64))).stack.runtimeEvents.map(({ event }) => event);
  const before = await events();
  const provisioned = { keys: { ...fixtureKeys(), keyProvider }, osImageHash: isFetched ? new Uint8Array(32) : null };
  const inputs = { evidence, runtimeEventLog, measuresProvisioning, proofKeyFile: stores ? file : null };
  await endBoot(provisioned as never, createMeasuredLog(evidence), inputs);
  expect(await events()).toEqual([...before, ...measured]);
  expect(existsSync(file)).toBe(isStored);
});
