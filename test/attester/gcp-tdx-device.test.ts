import { createHash } from 'node:crypto';
import { rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import type { Attestation } from '../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../../src/attestation/evidence/verified.ts';
import { VerifierCache } from '../../src/attestation/evidence/verifier-cache.ts';
import { verifyAttestation } from '../../src/attestation/evidence/verify.ts';
import { createGcpTdxEvidenceSource } from '../../src/attester/gcp-tdx-device.ts';
import { TDX_TIMES } from '../../src/attester/tdx-device.ts';
import { decodeAttestation, encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { loadNative } from '../../src/native/loader.ts';
import { bootEvents } from '../../src/simulator/boot-events.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateralGetter } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from '../../src/simulator/tpm/tpm-pki.ts';
import { ccelTable } from '../support/attestation/firmware-logs.ts';
import { app } from '../support/simulator/development.ts';
import { scratch } from '../support/native/addon.ts';
import { bootFirmware, provisionGcp, unprovisionGcp } from '../support/native/fuse/gcp-tpm.ts';
import { imageHash, seed } from '../support/native/fuse/machine.ts';
import { mountDevices } from '../support/native/fuse/mounted.ts';
import { ERRNO } from '../support/native/fuse/nodes.ts';
import { withTpm } from '../support/native/fuse/tpm-client.ts';
import { refusedWith } from '../support/refused-with.ts';

// Both proofs of a machine on Google's cloud: FUSE imitates its trust domain, swtpm its vTPM. The production verifier
// checks them.

const devices = mountDevices('GCP TDX with a vTPM, verified', { tpm: true });
const native = loadNative();
const reportData = Uint8Array.from({ length: 64 }, (_, i) => i ^ 0x33);
const clock = (): number => Date.now() / 1000;
const tpm = (): string => devices.path('dev', 'tpmrm0');
const PCR_EXTEND = 0x182;
const QUOTE = 0x158;
const PCR_READ = 0x17e;

let source: EvidenceSource;
let eventLogFile = '';
/** Changes the TPM's responses to one command on their way back. */
let damage: { readonly command: number; readonly change: (response: Buffer) => Uint8Array } | null = null;

const openTpm: typeof native.openTpm = async (options) => {
  const device = await native.openTpm(options);
  return {
    ...device,
    async transceive(request) {
      const response = await device.transceive(request);
      const isChosen = Buffer.from(request.command).readUInt32BE(6) === damage?.command && response.length > 10;
      return isChosen && damage !== null ? damage.change(Buffer.from(response)) : response;
    },
  };
};

function verify(attestation: Attestation): Promise<VerifiedAttestation> {
  const collateral = createDevelopmentCollateralGetter(createDevelopmentTdxPki(seed), clock);
  const { published } = createDevelopmentTpmPki(seed);
  const fetch = async (url: string): Promise<Uint8Array> =>
    published.get(url) ?? Promise.reject(new Error(`nothing at ${url}`));
  const sent = decodeAttestation(encodeAttestation(attestation));
  return verifyAttestation(sent, {
    now: clock(),
    roots: developmentRoots(seed),
    collateral,
    certificates: { allows: () => true, fetch },
    cache: new VerifierCache(),
  });
}

beforeEach(async ({ task }) => {
  if (!devices.mounted() || task.mode === 'skip') return;
  damage = null;
  await unprovisionGcp(tpm());
  await provisionGcp(tpm(), { ecc: true, rsa: false });
  const folder = await scratch();
  eventLogFile = join(folder, 'events');
  await writeFile(join(folder, 'firmware'), await bootFirmware(tpm()));
  await writeFile(join(folder, 'version'), '1');
  await writeFile(join(folder, 'CCEL'), ccelTable());
  source = createGcpTdxEvidenceSource({
    native: { ...native, openTpm },
    paths: {
      tsm: { base: devices.path('tsm'), entryName: 'com.intel.dcap', override: null },
      tdxGuest: devices.path('dev', 'tdx_guest'),
      qgsConfig: '/nowhere/tdx-attest.conf',
      rtmrSysfs: devices.path('measurements'),
      rtmrSysfsOverride: null,
      ccel: join(folder, 'CCEL'),
      runtimeEvents: { log: eventLogFile, version: join(folder, 'version'), lock: join(folder, 'lock') },
    },
    times: { ...TDX_TIMES, busyWaitMs: 5 },
    config: JSON.stringify({ os_image_hash: Buffer.from(imageHash).toString('hex') }),
    maxWaiting: 32,
    tpm: { devices: ['/nowhere/tpmrm0', tpm()], commandDeadlineMs: 10_000, retryWaitMs: 1 },
    firmwareLog: join(folder, 'firmware'),
  });
  for (const { event, payload } of bootEvents(app, 1)) await source.emitEvent?.(event, payload);
  await devices.misbehave({});
});

describe('a machine on Google’s cloud', () => {
  test('is genuine: both proofs, bound to each other, over the same events', async () => {
    const attestation = await source.attest(reportData);
    const verified = await verify(attestation);
    expect(verified).toMatchObject({ variant: 'dstack-gcp-tdx', platform: { kind: 'gcp-tdx' } });
    expect(Buffer.from(verified.reportData)).toEqual(Buffer.from(reportData));
    const { platform } = attestation;
    if (platform.kind !== 'gcp-tdx') throw new Error(platform.kind);
    expect(Buffer.from(platform.tpmQuote.message).includes(createHash('sha256').update(platform.quote).digest())).toBe(
      true,
    );
    expect(platform.tpmQuote.eventLog.filter(({ pcrIndex }) => pcrIndex === 2)).toHaveLength(4);
    expect(await devices.seen()).toMatchObject({ tpmLeaked: 0 });
  });

  test('stays so while events are emitted', async () => {
    const [attestations] = await Promise.all([
      Promise.all([1, 2, 3].map(() => source.attest(reportData))),
      source.emitEvent?.('late', Uint8Array.of(1)),
      source.emitEvent?.('later', new Uint8Array()),
    ]);
    for (const attestation of attestations) await verify(attestation);
    const { stack } = (await verify(await source.attest(reportData))).attestation;
    expect(stack.runtimeEvents.slice(-2).map(({ event }) => event)).toEqual(['late', 'later']);
  });

  test('gives evidence when somebody else extended PCR 14, and leaves it to verifiers to refuse', async () => {
    await withTpm(tpm(), (client) => client.extendPcr(14, new Uint8Array(32)));
    await expect(verify(await source.attest(reportData))).rejects.toMatchObject({ code: 'TPM_PCR14_MISMATCH' });
  });

  test('gives no evidence when the vTPM refuses, and none is left loaded', async () => {
    await devices.misbehave({ tpm: { refusals: [{ command: QUOTE, rc: 0x101 }] } });
    await expect(source.attest(reportData)).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    expect(await devices.seen()).toMatchObject({ tpmLeaked: 0 });
    await verify(await source.attest(reportData));
  });

  test('gives no evidence from a damaged response of the vTPM', async () => {
    // The size of the signed message is at 14, its magic at 16, and the size of the signer's name at 22.
    const cases: [number, (response: Buffer) => Uint8Array, string][] = [
      [QUOTE, (bytes) => bytes.with(1, 1), 'the tag is 0x8001'],
      [QUOTE, (bytes) => bytes.subarray(0, 20), 'TPM response'],
      [QUOTE, (bytes) => bytes.fill(0, 14, 16), 'an empty quote'],
      [QUOTE, (bytes) => bytes.with(16, 0), 'a malformed quote'],
      [QUOTE, (bytes) => bytes.fill(0, 26 + bytes.readUInt16BE(22), 58 + bytes.readUInt16BE(22)), 'about other data'],
      [PCR_READ, (bytes) => bytes.fill(0, 21, 24), 'does not have PCRs 0, 2, 14'],
      [PCR_READ, (bytes) => bytes.with(bytes.length - 33, 20), 'PCR 14 has 20 bytes'],
      [PCR_READ, (bytes) => bytes.fill(0, bytes.length - 32), 'PCRs were extended between'],
    ];
    for (const [command, change, text] of cases) {
      damage = { command, change };
      await expect(source.attest(reportData)).rejects.toThrow(refusedWith('DEVICE_FAILED', text));
    }
    expect(await devices.seen()).toMatchObject({ tpmLeaked: 0 });
  });

  test('gives no evidence with a damaged or missing firmware log', async () => {
    const log = join(eventLogFile, '../firmware');
    await truncate(log, 20);
    await expect(source.attest(reportData)).rejects.toThrow(refusedWith('DEVICE_FAILED', 'as a firmware event log'));
    await rm(log);
    await expect(source.attest(reportData)).rejects.toThrow(refusedWith('DEVICE_ABSENT', 'no firmware event log'));
  });

  test('an event RTMR3 does not take extends nothing and is not logged', async () => {
    await devices.misbehave({ rtmr: { extendErrnos: [ERRNO.EIO] } });
    await expect(source.emitEvent?.('lost', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    expect((await devices.seen()).tpmCommands).not.toContain(PCR_EXTEND);
    expect(
      (await verify(await source.attest(reportData))).attestation.stack.runtimeEvents.map(({ event }) => event),
    ).not.toContain('lost');
  });

  test('an event PCR 14 does not take is not logged, and evidence is made all the same', async () => {
    await devices.misbehave({ tpm: { refusals: [{ command: PCR_EXTEND, rc: 0x101 }] } });
    await expect(source.emitEvent?.('half', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    await expect(verify(await source.attest(reportData))).rejects.toMatchObject({ code: 'RTMR3_MISMATCH' });
  });
});
