import { describe, expect, it } from 'vitest';
import type { RuntimeEvent } from '../../../src/attestation/evidence/attestation.ts';
import {
  type ExpectedGpus,
  type EvidenceVerdict,
  judgeEvidence,
  type JudgeOptions,
  knownImages,
  recordedSources,
} from '../../../src/attestation/index.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { createDevelopmentSnp } from '../../../src/simulator/snp/snp-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { enclaveOf, IMAGE, launchMeasurements, NOW, SEED } from '../../support/development-kms.ts';
import {
  APP_ID,
  bootRecordOf,
  CHALLENGE,
  collect,
  COMPOSE_HASH,
  gpuEvent,
  machineWith,
  testGpus,
  vouched,
} from '../../support/attestation/gpu-machine.ts';
import { hex } from '../../support/vectors.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const GPUS = testGpus(2);
const RECORD = bootRecordOf(GPUS);
const BUNDLE = collect(GPUS);
const MACHINE = machineWith([gpuEvent(RECORD, 2)]);
const OPTIONS = {
  at: new Date(NOW * 1000),
  sources: { ...recordedSources(recordingJson(vendorAnswers(SEED, { now: NOW }))), gpus: GPUS.answers },
  roots: [developmentRoots(SEED).tdx, GPUS.roots.device, GPUS.roots.reference],
  accept: OTHER_DEMANDS,
} satisfies JudgeOptions;
const FRESH = { challenge: CHALLENGE, bundles: [BUNDLE], bootRecord: RECORD } satisfies ExpectedGpus;

const judge = (evidence: Uint8Array, gpus: Partial<ExpectedGpus> = {}, more = {}): Promise<EvidenceVerdict> =>
  judgeEvidence(evidence, { ...OPTIONS, ...more, gpus: { ...FRESH, ...gpus } });

describe('a machine that vouches for its GPUs', () => {
  it('gets a verdict in which every statement says how sure it is', async () => {
    const image = hex(IMAGE);
    const verdict = await judge(
      await vouched(MACHINE, [BUNDLE]),
      { count: 2 },
      {
        expected: { composeHash: COMPOSE_HASH, osImageHash: image },
        images: knownImages({ [image]: [launchMeasurements(IMAGE)] }),
      },
    );
    expect(verdict).toMatchObject({ accepted: true, refusal: null });
    expect(verdict.checks.at(-1)).toEqual({ name: 'gpus', tier: 'affirming', value: 2, refusal: null });
    expect(verdict.gpus).toHaveLength(2);
    expect(verdict.gpus[0]).toMatchObject({
      proven: { chip: 'GH100', measurements: { result: 'match' }, revocation: 'good' },
      claimed: { by: 'expected-code', inThisMachine: true, confidentialComputing: 'on', developerTools: false },
      unproven: ['not-relayed', 'still-plugged-in', 'what-runs-on-it'],
    });
  });

  it.each([{}, { expected: { appId: APP_ID } }])('says that nobody named the code which vouches (%j)', async (more) => {
    const { accepted, checks, gpus } = await judge(await vouched(MACHINE, [BUNDLE]), {}, more);
    expect([accepted, checks.at(-1)?.tier, gpus[0]?.claimed.by]).toEqual([true, 'warning', 'unknown-code']);
  });

  it('is not decided without what NVIDIA publishes', async () => {
    const { refusal } = await judge(
      await vouched(MACHINE, [BUNDLE]),
      {},
      {
        sources: { ...OPTIONS.sources, gpus: undefined },
      },
    );
    expect(refusal).toMatchObject({ name: 'CollateralError', code: 'COLLATERAL_UNAVAILABLE' });
  });
});

it('says that on SEV-SNP nothing measures the mode of the GPUs', async () => {
  const none = { instanceId: new Uint8Array(), keyProvider: null, storageFs: '' };
  const app = { appId: Buffer.from(APP_ID, 'hex'), composeHash: Buffer.from(COMPOSE_HASH, 'hex'), ...none };
  const guest = createDevelopmentSnp({ seed: SEED, app, imageHash: IMAGE, vmConfig: null });
  const roots = [...OPTIONS.roots, guest.root];
  const { accepted, gpus } = await judge(
    await vouched(guest, [BUNDLE]),
    { bootRecord: null, count: 2 },
    { roots, expected: { platforms: ['sev-snp'] } },
  );
  expect([accepted, gpus.length]).toEqual([true, 2]);
  expect(gpus[0]).toMatchObject({
    claimed: { inThisMachine: true, confidentialComputing: null, developerTools: null },
    unproven: [
      'not-relayed',
      'still-plugged-in',
      'what-runs-on-it',
      'there-at-boot',
      'confidential-computing',
      'developer-tools-off',
    ],
  });
});

it('says that an AWS Nitro Enclave has no GPUs', async () => {
  const enclave = enclaveOf({ appId: Buffer.from(APP_ID, 'hex'), composeHash: Buffer.from(COMPOSE_HASH, 'hex') });
  const options = { ...OPTIONS, roots: [...OPTIONS.roots, developmentRoots(SEED).nitroEnclave] };
  const evidence = encodeAttestation(await enclave.attest(new Uint8Array(64)));
  const { refusal } = await judgeEvidence(evidence, { ...options, gpus: { ...FRESH, bundles: [], bootRecord: null } });
  expect(refusal).toMatchObject({ code: 'GPU_NOT_ATTESTED', message: 'an AWS Nitro Enclave has no GPUs' });
});

describe('refused', () => {
  const others = testGpus(2, Buffer.alloc(32, 7));
  const relayed = collect(testGpus(3));
  const refusalOf = async (evidence: Uint8Array, gpus: Partial<ExpectedGpus> = {}): Promise<unknown> => {
    const { accepted, refusal, gpus: statements } = await judge(evidence, gpus);
    expect([accepted, statements]).toEqual([false, []]);
    return refusal?.code;
  };

  it('are GPUs that the machine does not vouch for', async () => {
    expect(await refusalOf(await vouched(MACHINE, []), {})).toBe('GPU_BINDING_MISMATCH');
    expect(await refusalOf(await vouched(MACHINE, [collect(GPUS)]), {})).toBe('GPU_BINDING_MISMATCH');
  });

  it('are GPUs that were not there at boot, also when the machine vouches for them', async () => {
    const one = machineWith([gpuEvent(RECORD, 2)]);
    const [first, , third] = JSON.parse(Buffer.from(relayed).toString()) as unknown[];
    const bundle = Buffer.from(JSON.stringify([first, third]));
    expect(await refusalOf(await vouched(one, [bundle]), { bundles: [bundle] })).toBe('GPU_NOT_OF_MACHINE');
  });

  it('are old reports and reports under another root', async () => {
    const old = collect(GPUS, Buffer.alloc(32, 1));
    expect(await refusalOf(await vouched(MACHINE, [old]), { bundles: [old] })).toBe('GPU_NONCE_MISMATCH');
    const foreign = collect(others);
    const code = await refusalOf(await vouched(MACHINE, [foreign]), { bundles: [foreign] });
    expect(code).toBe('GPU_CHAIN_ROOT_UNKNOWN');
  });

  it.each([[1], [3]])('is another number of GPUs than %i', async (count) => {
    expect(await refusalOf(await vouched(MACHINE, [BUNDLE]), { count })).toBe('GPU_COUNT_MISMATCH');
  });

  it('are fewer GPUs than the machine had at boot, also when as many are expected', async () => {
    const bundle = collect(testGpus(1));
    const code = await refusalOf(await vouched(MACHINE, [bundle]), { bundles: [bundle], count: 1 });
    expect(code).toBe('GPU_COUNT_MISMATCH');
  });

  it('is a machine without evidence of GPUs, or without its boot record', async () => {
    expect(await refusalOf(await vouched(MACHINE, []), { bundles: [] })).toBe('GPU_NOT_ATTESTED');
    expect(await refusalOf(await vouched(MACHINE, [BUNDLE]), { bootRecord: null })).toBe('GPU_NOT_ATTESTED');
  });

  const another = bootRecordOf(GPUS, { more: 1 });
  const weak = bootRecordOf(GPUS, { dbgstat: 'enabled' });
  const late: RuntimeEvent = { event: 'system-ready', payload: new Uint8Array(), version: 1 };
  it.each<[string, readonly RuntimeEvent[], Uint8Array, string]>([
    ['no event', [], RECORD, 'GPU_NOT_ATTESTED'],
    ['an event of the application', [late, gpuEvent(RECORD, 2)], RECORD, 'GPU_NOT_ATTESTED'],
    ['two events', [gpuEvent(RECORD, 2), gpuEvent(RECORD, 2)], RECORD, 'GPU_EVENT_MALFORMED'],
    ['an unknown version', [gpuEvent(RECORD, 2, { version: 5 })], RECORD, 'GPU_EVENT_UNSUPPORTED'],
    ['developer tools', [gpuEvent(RECORD, 2, { devtools: true })], RECORD, 'GPU_NOT_PROTECTED'],
    [
      'debug mode',
      [gpuEvent(RECORD, 2, { version: 3, dbgstat: 'enabled', secboot: true })],
      RECORD,
      'GPU_NOT_PROTECTED',
    ],
    ['debug mode in the record', [gpuEvent(weak, 2)], weak, 'GPU_NOT_PROTECTED'],
    ['another boot record', [gpuEvent(RECORD, 2)], another, 'GPU_BOOT_RECORD_MISMATCH'],
    ['another count in the record', [gpuEvent(RECORD, 1)], RECORD, 'GPU_BOOT_RECORD_MALFORMED'],
  ])('is %s', async (_, events, bootRecord, code) => {
    expect(await refusalOf(await vouched(machineWith(events), [BUNDLE]), { bootRecord })).toBe(code);
  });
});

it('counts the GPUs of the boot where nobody asks for them', async () => {
  const evidence = encodeAttestation(await MACHINE.attest(new Uint8Array(64)));
  const { accepted, checks } = await judgeEvidence(evidence, OPTIONS);
  expect([accepted, checks.at(-1)]).toEqual([true, { name: 'gpus', tier: 'none', value: 2, refusal: null }]);
});

it.each<[string, object]>([
  ['report data beside them', { expected: { reportData: '00' } }],
  ['no GPU', { gpus: { ...FRESH, count: 0 } }],
  ['a short challenge', { gpus: { ...FRESH, challenge: new Uint8Array(31) } }],
])('takes %s for a mistake of the caller', async (_, more) => {
  await expect(
    judgeEvidence(await vouched(MACHINE, [BUNDLE]), { ...OPTIONS, gpus: FRESH, ...more }),
  ).rejects.toMatchObject({ code: 'USAGE' });
});
