import { describe, expect, it } from 'vitest';
import { checkOf } from '../../../src/attestation/verdict/check.ts';
import { judgeAnswer, type Origin } from '../../../src/attestation/verdict/judge-answer.ts';
import {
  answerWithGpus,
  bootRecordOf,
  gpuEvent,
  machineWith,
  testGpus,
} from '../../support/attestation/gpu-machine.ts';
import { attestationOf, CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { rowOf, TRUST } from '../../support/verifier/verdicts.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const GPUS = testGpus(1);
const OTHER = '01'.repeat(32);
const reportsOver = (nonce: string) => ({
  evidence_list: JSON.parse(Buffer.from(GPUS.collect(Buffer.from(nonce, 'hex'))).toString()) as unknown,
});
const REPORTS = reportsOver(CHALLENGE);
const { machine, ...code } = machineOn('tdx');
const BESIDE = { attestation: await attestationOf(machine), nvidia_payload: REPORTS };
const FRESH = { gpus: 1, challenge: CHALLENGE };
const TOLERANT = { gpuTolerate: ['unbound'] };

async function judge(answer: object, expected = {}, more = {}, origin: Origin = {}) {
  const sources = { ...TRUST.sources, gpus: GPUS.answers };
  const roots = [...TRUST.roots, GPUS.roots.device, GPUS.roots.reference];
  const options = { ...TRUST, sources, roots, expected, accept: OTHER_DEMANDS, ...more };
  return (await judgeAnswer(Buffer.from(JSON.stringify(answer)), options, origin)).verdict;
}

describe('GPUs alone', () => {
  it.each([
    [FRESH, 'answering your challenge'],
    [{}, 'possibly recorded earlier'],
  ])('are accepted with a warning (%#)', async (expected, age) => {
    const verdict = await judge(REPORTS, expected);
    expect(verdict).toMatchObject({
      accepted: true,
      simulated: true,
      gpus: [],
      claims: { kind: 'gpu-bundle', devices: [expect.any(String)] },
    });
    expect(checkOf(verdict.checks, 'gpus').value).toBe(1);
    expect(rowOf(verdict, 'GPUs')).toMatch(
      new RegExp(`^warning: reports of 1 genuine GPU .GH100.*${age}; .* a machine$`),
    );
  });

  it.each([
    ['GPU_NONCE_MISMATCH', REPORTS, { ...FRESH, challenge: OTHER }, {}],
    ['GPU_NONCE_MISMATCH', { ...REPORTS, nonce: OTHER }, {}, {}],
    ['GPU_COUNT_MISMATCH', REPORTS, { ...FRESH, gpus: 2 }, {}],
    ['COLLATERAL_UNAVAILABLE', REPORTS, FRESH, { sources: TRUST.sources }],
  ])('are refused with %s, and then claim nothing', async (reason, answer, expected, more) => {
    const { refusal, claims, simulated } = await judge(answer, expected, more);
    expect([refusal?.code, claims, simulated]).toEqual([reason, {}, false]);
  });

  it('are fresh only with a challenge', async () => {
    const accept = ['simulated', 'any-application', 'any-os-image'];
    expect((await judge(REPORTS, FRESH, { accept })).accepted).toBe(true);
    expect((await judge(REPORTS, FRESH, { accept, sources: TRUST.sources })).summary).toMatch(/^UNDECIDED/);
    expect((await judge(REPORTS, {}, { accept })).refusal?.code).toBe('EXPECTATION_MISSING');
  });

  it('never pass for a machine', async () => {
    for (const expected of [{ composeHash: OTHER }, { devices: [OTHER] }, { challenge: CHALLENGE }])
      await expect(judge(REPORTS, expected)).rejects.toMatchObject({ code: 'USAGE' });
    await expect(judge(REPORTS, {}, {}, { takesUnboundGpus: false })).rejects.toMatchObject({
      code: 'INPUT_UNREADABLE',
    });
  });
});

describe('GPUs beside a quote', () => {
  it('are not checked unless they are expected', async () => {
    for (const takesUnboundGpus of [true, false])
      expect(rowOf(await judge(BESIDE, {}, {}, { takesUnboundGpus }), 'GPUs')).toMatch(/^not checked: nvidia_payload/);
  });

  it('count only for a caller who tolerates them', async () => {
    const verdict = await judge(BESIDE, FRESH, TOLERANT);
    expect(verdict).toMatchObject({
      accepted: true,
      application: { composeHash: code.composeHash },
      claims: { kind: 'attestation' },
    });
    expect(rowOf(verdict, 'GPUs')).toMatch(/^warning: .* this machine$/);
    expect(rowOf(verdict, 'challenge')).toMatch(/^passed/);
    expect(rowOf(verdict, 'application')).toMatch(/^not checked/);
    expect((await judge(BESIDE, FRESH)).refusal?.code).toBe('GPU_NOT_ATTESTED');
    expect((await judge(BESIDE, FRESH, TOLERANT, { takesUnboundGpus: false })).refusal?.code).toBe('GPU_NOT_ATTESTED');
  });

  it('do not make their machine fresh', async () => {
    const verdict = await judge(
      { ...BESIDE, nvidia_payload: reportsOver(OTHER) },
      { ...FRESH, challenge: OTHER },
      TOLERANT,
    );
    expect([verdict.accepted, rowOf(verdict, 'challenge')]).toEqual([true, expect.stringMatching(/^not checked/)]);
  });

  it('need a challenge of their own', async () => {
    const { accepted, claims } = await judge(BESIDE, { gpus: 1 }, TOLERANT);
    expect(accepted).toBe(true);
    const expected = { ...code, gpus: 1, reportData: claims['reportData'] };
    const strict = { ...TOLERANT, accept: ['simulated'] };
    expect(rowOf(await judge(BESIDE, { ...expected, ...FRESH }, strict), 'GPUs')).toMatch(/^warning/);
    expect((await judge(BESIDE, expected, strict)).refusal?.code).toBe('EXPECTATION_MISSING');
  });

  it('are not judged for a machine that is refused', async () => {
    const verdict = await judge(BESIDE, { ...FRESH, reportData: OTHER }, TOLERANT);
    expect(rowOf(verdict, 'report data')).toBe('failed: report data are not the expected ones');
    expect(rowOf(verdict, 'GPUs')).toBeUndefined();
  });

  it('may be unreadable where they do not count', async () => {
    const answer = { ...BESIDE, nvidia_payload: { a: 1 } };
    await expect(judge(answer)).rejects.toMatchObject({ code: 'INPUT_UNREADABLE' });
    expect((await judge(answer, {}, {}, { takesUnboundGpus: false })).accepted).toBe(true);
  });

  it.each([
    [FRESH, /^passed/],
    [{ gpus: 1 }, /^not checked/],
  ])('give way to GPUs that the machine vouches for (%#)', async (expected, row) => {
    const record = bootRecordOf(GPUS);
    const bound = await answerWithGpus(machineWith([gpuEvent(record, 1)]), GPUS, {
      record,
      challenge: Buffer.from(CHALLENGE, 'hex'),
    });
    const verdict = await judge({ ...BESIDE, ...(JSON.parse(bound) as object) }, expected);
    expect([verdict.gpus.length, rowOf(verdict, 'challenge')]).toEqual([1, expect.stringMatching(row)]);
  });
});
