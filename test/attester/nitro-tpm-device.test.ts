import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { encode } from 'cborg';
import { expect, test } from 'vitest';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { type EvidenceVerdict, judgeEvidence } from '../../src/attestation/index.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { explainedEvidence } from '../../src/attester/explained-evidence.ts';
import {
  createNitroTpmEvidenceSource,
  nitroTpmDefaults,
  type NitroTpmDeviceOptions,
} from '../../src/attester/nitro-tpm-device.ts';
import { type TpmClient, withTpm } from '../../src/attester/tpm/client.ts';
import { passwordSession, tpmU16 } from '../../src/attester/tpm/marshal.ts';
import { nvName, writeNvWith } from '../../src/attester/tpm/nv.ts';
import { extendPcr } from '../../src/attester/tpm/pcr.ts';
import { authorize, withSaltedSession } from '../../src/attester/tpm/salted-session.ts';
import { withTemporaryIndex } from '../../src/attester/tpm/temporary-index.ts';
import { uint32 } from '../../src/lib/encoding/bytes.ts';
import { loadNative } from '../../src/native/loader.ts';
import { bootEvents } from '../../src/simulator/boot-events.ts';
import { createDevelopmentNitroPki } from '../../src/simulator/nitro/nitro-pki.ts';
import { bootedNitroTpmPcrs, developmentAwsImage } from '../../src/simulator/nitro/nitro-tpm-image.ts';
import { document, payload, seal } from '../support/attestation/mini-nitro.ts';
import { scratch } from '../support/native/addon.ts';
import { imageHash, seed } from '../support/native/fuse/machine.ts';
import { mountDevices } from '../support/native/fuse/mounted.ts';
import { CC } from '../support/native/fuse/nitro-tpm.ts';
import { app } from '../support/simulator/development.ts';
import { OTHER_DEMANDS } from '../support/verifier/one-check.ts';

// The addon talks to a FUSE device file, behind which are a proxy for AWS's vendor command and swtpm.

const devices = mountDevices('NitroTPM, verified', { tpm: true });
const native = loadNative();
const reportData = new Uint8Array(64).fill(0x5a);
const image = developmentAwsImage(imageHash);
const on = (file: string) => ({ ...nitroTpmDefaults({ TPM_DEVICE: devices.path('dev', file) }), native });
const withSwtpm = <T>(work: (tpm: TpmClient) => Promise<T>): Promise<T> => withTpm(on('tpmrm0'), work);

async function instance(more: Partial<NitroTpmDeviceOptions> = {}): Promise<EvidenceSource> {
  const folder = await scratch();
  const runtimeEvents = { log: join(folder, 'log'), version: join(folder, 'version'), lock: join(folder, 'lock') };
  await writeFile(runtimeEvents.version, '2');
  return createNitroTpmEvidenceSource({
    ...on('nitro-tpm'),
    runtimeEvents,
    config: JSON.stringify(image),
    maxWaiting: 8,
    ...more,
  });
}

async function verdictOn(source: EvidenceSource): Promise<EvidenceVerdict> {
  return judgeEvidence(encodeAttestation(await source.attest(reportData)), {
    at: new Date(),
    roots: [createDevelopmentNitroPki(seed).root],
    expected: { reportData, osImageHash: image.os_image_hash, platforms: ['nitro-tpm'] },
    accept: OTHER_DEMANDS,
  });
}

async function leftBehind(): Promise<{ indices: number; handles: number }> {
  const parameters = [1, 0x0100_0000, 64].map(uint32);
  const indices = await withSwtpm((tpm) =>
    tpm.run({ name: 'getCapability', handles: [], authorized: false, parameters }, (reader) =>
      Buffer.from(reader.rest()).readUInt32BE(5),
    ),
  );
  return { indices, handles: (await devices.seen()).tpmLeaked };
}
const NOTHING = { indices: 0, handles: 0 };

test('evidence verifies, also while events are emitted', async () => {
  const source = await instance();
  for (const event of bootEvents(app, 2)) await source.emitEvent?.(event.event, event.payload);
  const [verdict] = await Promise.all([verdictOn(source), source.emitEvent?.('late', reportData)]);
  expect(verdict).toMatchObject({ refusal: null, application: { appId: Buffer.from(app.appId).toString('hex') } });
  expect(await leftBehind()).toEqual(NOTHING);
});

test('swtpm itself accepts the salted session', async () => {
  const read = await withSwtpm((tpm) =>
    withSaltedSession(tpm, (session) =>
      withTemporaryIndex(tpm, 64, async ({ index, password }) => {
        await writeNvWith(tpm, index, passwordSession(password), reportData);
        const name = await nvName(tpm, index);
        const command = { name: 'nvRead', handles: [index, index], parameters: [tpmU16(64), tpmU16(0)] } as const;
        return tpm.run(authorize(session, command, { names: [name, name], password }), (reader) =>
          reader.sized(64, 'data'),
        );
      }),
    ),
  );
  expect(Uint8Array.from(read)).toEqual(reportData);
});

test.each(['readPublic', 'startAuthSession', 'nvDefineSpace', 'nvWrite', 'nvReadPublic', 'vendor', 'nvRead'] as const)(
  'nothing is left behind when %s fails',
  async (name) => {
    await devices.misbehave({ tpm: { refusals: [{ command: CC[name], rc: 0x101 }] } });
    await expect(verdictOn(await instance())).rejects.toThrow('response code 0x00000101');
    expect(await leftBehind()).toEqual(NOTHING);
  },
);

test.each(['nvDefineSpace', 'vendor'] as const)('nothing is left behind when %s times out', async (name) => {
  await devices.misbehave({ tpm: { slow: { command: CC[name], ms: 1000 } } });
  // Short deadlines for the slow command and the next two only, so that a busy machine fails no other.
  const openTpm: typeof native.openTpm = async (options) => {
    const device = await native.openTpm(options);
    let hurried = 0;
    return {
      close: () => device.close(),
      transceive({ command, deadlineMs }) {
        if (Buffer.from(command).readUInt32BE(6) === CC[name]) hurried = 3;
        return device.transceive({ command, deadlineMs: hurried-- > 0 ? 200 : deadlineMs });
      },
    };
  };
  const source = await instance({ native: { openTpm, lockFile: native.lockFile } });
  await expect(verdictOn(source)).rejects.toMatchObject({ code: 'DEVICE_TIMEOUT' });
  expect(await leftBehind()).toEqual(NOTHING);
});

test('indices of other processes are passed over and kept, also one defined at the same moment', async () => {
  const source = await instance();
  await withSwtpm((tpm) =>
    withTemporaryIndex(tpm, 8, async () => {
      await devices.misbehave({ tpm: { refusals: [{ command: CC.nvDefineSpace, rc: 0x14c }] } });
      expect((await verdictOn(source)).refusal).toBeNull();
      expect(await leftBehind()).toEqual({ indices: 1, handles: 0 });
    }),
  );
});

test('a full TPM is named as the cause', async () => {
  await devices.misbehave({ tpm: { refusals: [{ command: CC.nvDefineSpace, rc: 0x14b }] } });
  await expect(verdictOn(await instance())).rejects.toThrow('no room for an NV index of 8192 bytes');
});

test('the next device is used when the resource manager blocks vendor commands', async () => {
  await devices.misbehave({ tpm: { refusals: [{ command: CC.vendor, rc: 0xb0143 }] } });
  const file = devices.path('dev', 'nitro-tpm');
  expect((await verdictOn(await instance({ devices: [file, file] }))).refusal).toBeNull();
  expect(await leftBehind()).toEqual(NOTHING);
});

const { pcrs, ...fields } = payload();
test.each([
  ['the NSM refused: InternalError', { Error: 'InternalError' }],
  ['malformed attestation document', { Attestation: { document: document({ user_data: reportData }) } }],
  ['signed other user data', { Attestation: { document: seal(encode({ ...fields, nitrotpm_pcrs: pcrs })) } }],
])('a wrong answer is no evidence: %s', async (message, answer) => {
  await devices.misbehave({ tpm: { nsmAnswer: encode(answer) } });
  await expect(verdictOn(await instance())).rejects.toThrow(message);
});

test('an instance that booted another image makes no evidence', async () => {
  const other = developmentAwsImage(imageHash, bootedNitroTpmPcrs().set(4, new Uint8Array(48)));
  await expect(verdictOn(await instance({ config: JSON.stringify(other) }))).rejects.toMatchObject({
    code: 'DEVICE_FAILED',
    cause: { code: 'IMAGE_HASH_MISMATCH' },
  });
});

test('an extension of PCR 14 that is not in the log is reported, and refused by the verifier', async () => {
  await withSwtpm((tpm) => extendPcr(tpm, 14, new Uint8Array(48), 'sha384'));
  let warnings = 0;
  const { refusal } = await verdictOn(explainedEvidence(await instance(), () => warnings++));
  expect([refusal?.code, warnings]).toEqual(['TPM_PCR14_MISMATCH', 1]);
});
