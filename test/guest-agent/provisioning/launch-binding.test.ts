import { createHash } from 'node:crypto';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it } from 'vitest';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { checkLaunchBinding, type LaunchInputs } from '../../../src/guest-agent/provisioning/launch-binding.ts';
import { createMachine } from '../../../src/simulator/machines.ts';
import { mrConfigDocument } from '../../../src/simulator/snp/snp-platform.ts';
import { clock, IMAGE, SEED } from '../../support/development-kms.ts';

const compose = { hash: Buffer.alloc(32, 1), keyProviderId: Buffer.from('abcd', 'hex'), text: '{}' };
const other = { ...compose, hash: Buffer.alloc(32, 9) };
const app = {
  appId: Buffer.alloc(20, 2),
  composeHash: compose.hash,
  instanceId: Buffer.alloc(20, 3),
  keyProvider: { name: 'kms', id: 'abcd' },
  storageFs: '',
} as const;
const sys = { mrConfig: mrConfigDocument(app) };
const documentHash = createHash('sha256').update(`dstack-mr-config-v3:\0${sys.mrConfig}`).digest();
const machine = (name: 'tdx' | 'sev-snp' | 'nitro-enclave') =>
  createMachine(name, { ...app, seed: SEED, clock, imageHash: IMAGE, vmConfig: '{}', eventVersion: 1 }).evidence;

const MRCONFIGID_OFFSET = 232;
async function tdx(version: number, digest: Uint8Array): Promise<Attestation> {
  const attestation = await machine('tdx').attest(new Uint8Array(64));
  if (attestation.platform.kind === 'tdx') attestation.platform.quote.set([version, ...digest], MRCONFIGID_OFFSET);
  return attestation;
}

const check = async ({ evidence, ...inputs }: LaunchInputs & { evidence: Attestation }) =>
  checkLaunchBinding(evidence, inputs);

it.each([
  ['SEV-SNP', () => machine('sev-snp').attest(new Uint8Array(64))],
  ['MRCONFIGID 1', () => tdx(1, compose.hash)],
  ['MRCONFIGID 2', () => tdx(2, keccak_256(Buffer.concat([compose.hash, app.appId, Buffer.from('02abcd', 'hex')])))],
  ['MRCONFIGID 3', () => tdx(3, documentHash)],
])('%s binds the compose file', async (_name, make) => {
  const evidence = await make();
  await check({ evidence, compose, sys });
  await expect(check({ evidence, compose: other, sys })).rejects.toThrow('not launched for this compose');
});

it('refuses a document that was not measured, another KMS and an unknown version', async () => {
  const evidence = await tdx(3, documentHash);
  const mrConfig = mrConfigDocument({ ...app, composeHash: other.hash });
  await expect(check({ evidence, compose: other, sys: { mrConfig } })).rejects.toThrow('not the measured');
  const repinned = { ...compose, keyProviderId: Buffer.of(1) };
  await expect(check({ evidence, compose: repinned, sys })).rejects.toThrow('key_provider_id');
  await expect(check({ evidence: await tdx(4, compose.hash), compose, sys })).rejects.toThrow('version 4');
  const longer = await tdx(1, Uint8Array.of(...compose.hash, 1));
  await expect(check({ evidence: longer, compose, sys })).rejects.toThrow('unknown bytes');
});

it('names both values of a mismatch', async () => {
  const evidence = await tdx(1, compose.hash);
  await expect(check({ evidence, compose: other, sys })).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
    message: expect.stringContaining(`is ${'01'.repeat(32)}, not ${'09'.repeat(32)}`),
  });
});

it('has nothing to compare where MRCONFIGID is unset, or on other platforms', async () => {
  for (const evidence of [await tdx(0, new Uint8Array(32)), await machine('nitro-enclave').attest(new Uint8Array(64))])
    await expect(check({ evidence, compose: other, sys })).resolves.toBeNull();
});

it("returns the host's pin of the app epoch only if the launch has measured it", async () => {
  const mrConfig = mrConfigDocument({ ...app, appEpoch: 0 });
  const pinnedBy = async (evidence: Attestation) => (await check({ evidence, compose, sys: { mrConfig } }))?.appEpoch;
  expect(await pinnedBy(await tdx(3, Buffer.from(sha256(`dstack-mr-config-v3:\0${mrConfig}`), 'hex')))).toBe(0);
  expect(await pinnedBy(await tdx(1, compose.hash))).toBeUndefined();
});

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
const FULL = JSON.stringify({ init_script: ['a', 'b'], requirements: { gpu_policy: { rego: 'é', attest_gpu: true } } });

it.each<[string, object, string | null]>([
  ['{}', { gpu_policy_hash: sha256('{}'), init_script_hashes: [] }, null],
  ['{"init_script":"a"}', { init_script_hashes: [sha256('a')] }, null],
  [FULL, {}, null],
  [
    FULL,
    { gpu_policy_hash: sha256('{"attest_gpu":true,"rego":"é"}'), init_script_hashes: ['a', 'b'].map(sha256) },
    null,
  ],
  [FULL, { gpu_policy_hash: sha256('{}') }, 'gpu_policy_hash'],
  [FULL, { init_script_hashes: ['b', 'a'].map(sha256) }, 'init_script_hashes'],
  [FULL, { init_script_hashes: [sha256('a')] }, 'init_script_hashes'],
  [FULL, { init_script_hashes: [] }, 'init_script_hashes'],
  ['{}', { init_script_hashes: [sha256('a')] }, 'init_script_hashes'],
  ['{}', { instance_id: '04'.repeat(20) }, 'instance_id'],
  ['{}', { instance_id: undefined }, null],
  ['{"no_instance_id":true}', {}, 'instance_id'],
  ['{}', { key_provider: 'local' }, 'key_provider'],
  ['{}', { app_id: '04'.repeat(20) }, 'app_id'],
  ['{}', { app_id: undefined, key_provider_id: undefined }, null],
])('compares every field that is present: %s with %j', async (text, fields, wrong) => {
  const mrConfig = JSON.stringify({ ...JSON.parse(sys.mrConfig), ...fields });
  const evidence = await tdx(3, Buffer.from(sha256(`dstack-mr-config-v3:\0${mrConfig}`), 'hex'));
  const checked = check({ evidence, compose: { ...compose, text }, sys: { mrConfig } });
  if (wrong === null) await expect(checked).resolves.not.toBeNull();
  else await expect(checked).rejects.toThrow(`${wrong} of mr_config is`);
});
