// A measured KMS cannot be reconfigured. So each refusal of applications must leave a way out for the root.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { generateAgeKey } from '../../../src/kms/backup/age.ts';
import { readBackup } from '../../../src/kms/backup/backup-file.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { everyPlatform, machineNamed } from '../../support/any-platform.ts';
import { attestedClient, clock, testApp } from '../../support/development-kms.ts';
import { verified } from '../../support/kms/callers.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { Replica } from '../../support/kms/replica.ts';

const APP = testApp('rescued');
const holder = async (name: string) => ({ name, recipient: (await generateAgeKey()).recipient });
const backup = { threshold: 2, holders: [await holder('alice'), await holder('bob')] };
const ON_GCP = { gcp_projects: [DEVELOPMENT_GCP_PROJECT] };

/** Waits for Onboard. Its policy allows it and `APP` on that machine. */
async function kmsOn(machine: EvidenceSource, core: object): Promise<Replica> {
  const kms = new Replica({ overrides: { clock, evidence: machine } });
  kms.core = { image: everyPlatform(kms.workspace)['image'], backup, ...core };
  const own = await infoOf(machine);
  const entry = { composeHashes: [own.composeHash], allowAnyDevice: true, platforms: ['tdx', 'gcp-tdx', 'sev-snp'] };
  kms.policy = JSON.stringify({
    osImages: [own.osImageHash],
    kms: { mrAggregated: [own.mrAggregated], allowAnyDevice: true },
    apps: { [own.appId]: entry },
  });
  await kms.start();
  return kms;
}

const infoOf = async (machine: EvidenceSource) => bootInfo(await verified(machine), { view: 'runtime' });

async function keyOf(kms: Replica, machine: EvidenceSource): Promise<Record<string, unknown>> {
  const client = await attestedClient(kms.port, machine);
  return (await client.call('GetKey', { name: 'a' }).finally(() => client.close())).json();
}

async function backedUpRoot(kms: Replica): Promise<string | undefined> {
  return readBackup(String((await kms.call('CreateBackup'))['backup'])).roots[0]?.k256Pubkey;
}

async function joinOf(source: Replica, next: Replica): Promise<Record<string, unknown>> {
  await source.call('SetHandoverWindow', { seconds: 60 });
  return (await post(next.port, 'Onboard', { source_url: source.url, domain: 'localhost' })).body;
}

describe.each([
  ['gcp-tdx', ON_GCP, {}, `add "${DEVELOPMENT_GCP_PROJECT}" to core.gcp_projects`],
  ['gcp-tdx', ON_GCP, { gcp_projects: ['7'] }, `add "${DEVELOPMENT_GCP_PROJECT}" to core.gcp_projects`],
  ['sev-snp', { sev_snp_key_release: true }, {}, 'set core.sev_snp_key_release = true'],
] as const)('a KMS on %s that needs %j and has %j', (platform, open, closed, step) => {
  const machine = machineNamed(platform, APP);
  const refused = { code: 'INVALID_ARGUMENT', error: expect.stringContaining(step) };

  it('neither bootstraps, joins nor restores', async () => {
    const source = await kmsOn(machine, open);
    const root = await source.makeKeys();
    const kms = await kmsOn(machine, closed);
    kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), apps: {} });
    expect((await post(kms.port, 'Bootstrap', { domain: 'localhost' })).body).toEqual(refused);
    expect(await joinOf(source, kms)).toEqual(refused);
    kms.core = { ...kms.core, expected_root: root };
    await kms.start();
    expect((await post(kms.port, 'GetRestoreKey', { challenge: '00'.repeat(32) })).body).toEqual(refused);
    expect(existsSync(join(kms.workspace.keys, 'root-k256.key'))).toBe(false);
    expect(await joinOf(source, await kmsOn(machine, open))).toMatchObject({ k256_pubkey: root });
  });

  it('starts with a root that it has already, and backs it up', async () => {
    const kms = await kmsOn(machine, open);
    const root = await kms.makeKeys();
    kms.core = { image: kms.core['image'], backup, ...closed };
    await kms.start();
    expect(await backedUpRoot(kms)).toBe(root);
  });
});

it('once one image is listed for GCP, an application on another is refused, and a KMS on it joins', async () => {
  const machine = machineNamed('gcp-tdx', APP);
  const kms = await kmsOn(machine, ON_GCP);
  const root = await kms.makeKeys();
  expect(await keyOf(kms, machine)).toHaveProperty('key');
  const registers = { pcr2: hex(developmentGcpPcr0()), rtmr1: '11'.repeat(48), rtmr2: '22'.repeat(48) };
  const next = await kmsOn(machine, ON_GCP);
  for (const one of [kms, next])
    writeFileSync(one.path('images.json'), JSON.stringify({ ['ab'.repeat(32)]: [registers] }));
  expect(await keyOf(kms, machine)).toMatchObject({
    error: expect.stringContaining('no registers for GCP are listed'),
  });
  expect(await joinOf(kms, next)).toMatchObject({ k256_pubkey: root });
});

it("without AMD's revocation list, SEV-SNP gets keys only by name, and the root is backed up", async () => {
  const machine = machineNamed('sev-snp', APP);
  const kms = await kmsOn(machine, { sev_snp_key_release: true });
  const root = await kms.makeKeys();
  const key = await keyOf(kms, machine);
  expect(key).toHaveProperty('key');
  const file = kms.path('collateral.json');
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll('/Genoa/crl', '/Genoa/withheld'));
  await kms.start();
  expect(await keyOf(kms, machine)).not.toHaveProperty('key');
  expect((await kms.complaints()).join()).toContain("lack of AMD's revocation list");
  expect(await backedUpRoot(kms)).toBe(root);
  kms.core['attestation'] = { ...(kms.workspace.core['attestation'] as object), insecure_skip_amd_revocation: true };
  await kms.start();
  expect(await keyOf(kms, machine)).toEqual(key);
});

it.each([
  ['null', { launchTickets: null }],
  ['no allowAnyDevice', { allowAnyDevice: undefined }],
  ['no platforms', { platforms: undefined }],
])('an entry with %s gets no key on GCP, and keeps no KMS from joining', async (_name, change) => {
  const machine = machineNamed('gcp-tdx', APP);
  const kms = await kmsOn(machine, ON_GCP);
  const root = await kms.makeKeys();
  const policy = JSON.parse(kms.policy) as { apps: Record<string, object> };
  for (const entry of Object.values(policy.apps)) Object.assign(entry, change);
  kms.policy = JSON.stringify(policy);
  await kms.start();
  expect(await keyOf(kms, machine)).not.toHaveProperty('key');
  expect(await joinOf(kms, await kmsOn(machine, ON_GCP))).toMatchObject({ k256_pubkey: root });
});

it('where the audit folder cannot be written, only the root leaves, and the log of the process says so', async () => {
  const machine = machineNamed('tdx', APP);
  const kms = await kmsOn(machine, {});
  const root = await kms.makeKeys();
  const exports: unknown[] = [];
  const error = (fields: { export?: { release: string } }) =>
    void (fields.export && exports.push(fields.export.release));
  writeFileSync(kms.path('no folder'), '');
  kms.core['audit'] = { directory: kms.path('no folder', 'audit') };
  kms.overrides = { ...kms.overrides, log: { ...SILENT, error } };
  await kms.start();
  expect(await keyOf(kms, machine)).toEqual({
    code: 'NOT_READY',
    error: expect.stringContaining('the audit log cannot be written'),
  });
  expect(await backedUpRoot(kms)).toBe(root);
  expect(await joinOf(kms, await kmsOn(machine, {}))).toMatchObject({ k256_pubkey: root });
  expect(exports).toEqual(['CreateBackup', 'GetKmsKey']);
});
