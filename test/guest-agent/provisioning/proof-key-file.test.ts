import { chmodSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { formatRuntimeLogLine } from '../../../src/attestation/event-log/runtime-log.ts';
import { writeKeysFile } from '../../../src/guest-agent/provisioning/keys-file.ts';
import { proofKeyOfThisBoot, storeProofKey } from '../../../src/guest-agent/provisioning/proof-key-file.ts';
import { proofKeyOf } from '../../../src/lib/crypto/key-proof.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { fixtureKeys, hex } from '../../support/agent-fixture.ts';
import { agentDirectory } from '../../support/running-agent.ts';

const OF_BOOT_FLOW = fixtureKeys();
const FETCHED = { ...OF_BOOT_FLOW, k256Key: new Uint8Array(32).fill(7), rootEpoch: 2, appEpoch: 3 };
const ENDED = ['app-id', 'storage-fs', 'system-ready'];
const USUAL = { logged: ENDED, isStored: false, hasKeysFile: true, stores: true };
const PROOF_KEYS = {
  stored: proofKeyOf(FETCHED.k256Key, { rootEpoch: 2, appEpoch: 3 }),
  'of the boot flow': proofKeyOf(OF_BOOT_FLOW.k256Key, { rootEpoch: 0, appEpoch: 0 }),
  none: null,
};
const inHex = (found: (typeof PROOF_KEYS)[keyof typeof PROOF_KEYS]) => found && { ...found, key: hex(found.key) };

it.each([
  [{ isStored: true }, 'stored', 0],
  [{}, 'of the boot flow', 0],
  [{ stores: false }, 'of the boot flow', 0],
  [{ hasKeysFile: false }, 'none', 1],
  [{ logged: ['app-id', 'system-ready'] }, 'none', 1],
  [{ logged: ['app-id'] }, 'none', 0],
  [{ hasKeysFile: false, stores: false }, 'none', 0],
] as const)('with %j, the proof key of this boot is: %s', async (change, expected, warnings) => {
  const { logged, isStored, hasKeysFile, stores } = { ...USUAL, ...change };
  const { path } = agentDirectory();
  const [runtimeEventLog, file, keysFile] = [
    join(path, 'events.log'),
    join(path, 'proof.json'),
    join(path, 'own.json'),
  ];
  const lines = logged.map((event) => formatRuntimeLogLine({ event, payload: new Uint8Array(), version: 1 }));
  writeFileSync(runtimeEventLog, lines.join(''));
  if (hasKeysFile) await writeKeysFile(keysFile, OF_BOOT_FLOW);
  if (isStored) await storeProofKey(file, FETCHED);
  const log = { ...SILENT, warn: vi.fn<() => void>() };
  const inputs = { config: { core: { keysFile } }, runtimeEventLog, proofKeyFile: stores ? file : null, log };
  expect(inHex(proofKeyOfThisBoot(inputs as never))).toEqual(inHex(PROOF_KEYS[expected]));
  expect(log.warn).toHaveBeenCalledTimes(warnings);
});

it.each(['proof.json', 'own.json'])('closes %s to others when it reads a proof key there', async (name) => {
  const { path } = agentDirectory();
  const [runtimeEventLog, proofKeyFile, keysFile] = ['events.log', 'proof.json', 'own.json'].map((one) =>
    join(path, one),
  );
  writeFileSync(
    join(path, 'events.log'),
    formatRuntimeLogLine({ event: 'storage-fs', payload: new Uint8Array(), version: 1 }),
  );
  await (name === 'own.json' ? writeKeysFile : storeProofKey)(join(path, name), OF_BOOT_FLOW);
  expect(statSync(join(path, name)).mode & 0o777).toBe(0o600);
  chmodSync(join(path, name), 0o644);
  proofKeyOfThisBoot({ config: { core: { keysFile } }, runtimeEventLog, proofKeyFile, log: SILENT } as never);
  expect(statSync(join(path, name)).mode & 0o777).toBe(0o600);
});
