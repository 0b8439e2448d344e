import { describe, expect, it } from 'vitest';
import { ANY_TCB, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { demandedGpus, withGpuBinding } from '../../../src/attestation/verdict/gpu-demands.ts';
import { withPublished } from '../../../src/attestation/verdict/published.ts';
import { readRequest } from '../../../src/attestation/verdict/request.ts';

const read = (options: object) => readRequest({ at: new Date(0), ...options });
const usage = (text: string) => expect.objectContaining({ code: 'USAGE', message: expect.stringContaining(text) });
const bytes = (length: number, value = 1): Uint8Array => new Uint8Array(length).fill(value);
const many = <T>(length: number, value: T): T[] => Array.from({ length }, () => value);
const [A, B] = ['aa'.repeat(32), 'bb'.repeat(32)];

it.each<[string, string, unknown[], unknown[]]>([
  ['challenge', 'is not 1 to 64 bytes', [bytes(1), bytes(64)], [bytes(0), bytes(65), [1]]],
  ['reportData', 'is not at most 64 bytes', [bytes(0), bytes(64)], [bytes(65), 'zz']],
  ['appId', 'is not 20 bytes', [bytes(20)], [bytes(19), bytes(21), undefined]],
  ['composeHash', 'is not 32 bytes', [A], [bytes(31), bytes(33)]],
  ['osImageHash', 'is not 32 bytes', [A], [bytes(31), bytes(33)]],
  ['composeHashes', 'is not a list', [[A], many(256, A)], [[], many(257, A), A]],
  ['osImages', '.1 is not 32 bytes', [[A, B]], [[A, bytes(31)]]],
  ['devices', '.0 is not 32 bytes', [[A]], [[bytes(33)]]],
  ['mrAggregated', '.0 is not 32 bytes', [[A]], [[bytes(33)]]],
  ['kmsRoots', '.0 is not 91 bytes', [[bytes(91)]], [[bytes(90)], [bytes(92)]]],
  ['gpus', 'is not a number', [1, 64], [0, 65, 1.5, '1', undefined]],
  ['minimumTcbEvaluationNumber', 'is not a number', [0, 2 ** 32 - 1], [-1, 2 ** 32]],
  ['connection', 'is neither true nor false', [true, false], ['true', undefined]],
])('expected.%s: %s', (name, message, accepted, refused) => {
  for (const value of accepted) expect(() => read({ expected: { [name]: value } })).not.toThrow();
  for (const value of refused) expect(() => read({ expected: { [name]: value } })).toThrow(usage(message));
});

it.each<[string, object, object]>([
  ['not both', { expected: { composeHash: A } }, { expected: { composeHash: A, composeHashes: [A] } }],
  ['not both', { expected: { challenge: A, reportData: A, gpus: 1 } }, { expected: { challenge: A, reportData: A } }],
  ['at most 256', { accept: many(256, 'simulated') }, { accept: many(257, 'simulated') }],
  ['not a list', { accept: ['simulated'] }, { accept: ['simulated', 1] }],
  ['not a list', { accept: ['simulated'] }, { accept: 'simulated' }],
  ['never accepted', { accept: ['OutOfDate'] }, { accept: ['Revoked'] }],
  ['one of UpToDate', { accept: ['INTEL-SA-01010'] }, { accept: [' INTEL-SA-01010'] }],
  ['neither an advisory', { accept: ['SA-1'] }, { accept: ['SA-1,'] }],
  ['no number of GPUs', { expected: { gpus: 1 }, gpuTolerate: ['1'] }, { expected: {} }],
  ['index of a measurement', { expected: { gpus: 1 }, gpuTolerate: ['1', '999'] }, { gpuTolerate: ['1', '1000'] }],
  ['sevSnpTcbRequirements', { sevSnpTcbRequirements: [] }, { sevSnpTcbRequirements: [{}] }],
])('names the mistake: %s', (message, right, change) => {
  expect(() => read(right)).not.toThrow();
  expect(() => read({ ...right, ...change })).toThrow(usage(message));
});

it('relaxes a verdict by names alone', () => {
  const tcb = { ...ANY_TCB, tcbGraceSeconds: 9, insecureAllowDebug: true };
  for (const options of [{}, { tcb }, { strict: false, tcb, expected: { strict: false } }])
    expect(read(options).policy).toEqual(STRICT_POLICY);
  const named = { acceptedTcbStatuses: ['SWHardeningNeeded'], acceptedAdvisoryIds: ['SA-1'] };
  expect(read({ tcb: named, accept: ['OutOfDate'], expected: { accept: ['SA-2'] } }).policy).toMatchObject({
    acceptedTcbStatuses: ['UpToDate', 'SWHardeningNeeded', 'OutOfDate'],
    acceptedAdvisoryIds: ['SA-1', 'SA-2'],
  });
});

it.each([
  ['12', { toleratedMeasurements: [12] }],
  ['signer-on-hold', { allowSignersOnHold: true }],
  ['trailing-zeros', { allowTrailingZeros: true }],
  ['unbound', {}],
])('tolerates %s of GPUs, and nothing else', (word, tolerated) => {
  expect(read({ expected: { gpus: 1 }, gpuTolerate: [word] })).toMatchObject({
    gpuTolerance: { toleratedMeasurements: [], allowSignersOnHold: false, allowTrailingZeros: false, ...tolerated },
    allowUnboundGpus: word === 'unbound',
  });
});

describe('demanded GPUs', () => {
  const given = { challenge: bytes(32), bundles: [bytes(4)], bootRecord: null };
  const answer = { gpu_evidence: [{ evidence: '01' }] };

  it('must agree with the expected challenge and number', () => {
    const request = read({ expected: { challenge: bytes(32), gpus: 2 } });
    const demand = (change: object) => demandedGpus({ ...given, ...change }, null, request);
    for (const change of [{}, { count: 2 }, { challenge: bytes(32, 2), bundles: [] }])
      expect(demand(change).count).toBe(2);
    expect(() => demand({ count: 3 })).toThrow(usage('another count'));
    expect(() => demand({ challenge: bytes(32, 2) })).toThrow(usage('the challenge is not'));
  });

  it("answer the verifier's challenge, and only without one that of the answer", () => {
    const challenge = (json: object, expected: object) =>
      Uint8Array.from(demandedGpus(undefined, json, read({ expected })).challenge);
    expect(challenge({ ...answer, challenge: A }, { challenge: B })).toEqual(bytes(32, 0xbb));
    expect(challenge({ ...answer, challenge: A }, {})).toEqual(bytes(32, 0xaa));
    expect(() => challenge(answer, {})).toThrow(usage('name the challenge'));
    expect(() => challenge({}, {})).not.toThrow();
    expect(() => challenge(answer, { challenge: bytes(31) })).toThrow(usage('not 31'));
  });

  it('come in at most eight bundles, and without any the machine still has to answer the challenge', () => {
    const { expected } = read({ expected: { challenge: bytes(32) } });
    const bound = (count: number) => withGpuBinding(expected, { ...given, bundles: many(count, bytes(4)) }).reportData;
    expect([bound(0)?.length, bound(8)?.length]).toEqual([2, 1]);
    expect(() => bound(9)).toThrow(usage('at most 8'));
  });
});

describe('values beside an expect file', () => {
  it.each([
    [{ appId: A }, { appId: B }],
    [{ composeHashes: [A] }, { composeHash: B }],
    [{ composeHashes: [A] }, { composeHashes: [B] }],
    [{ osImages: [A] }, { osImageHash: B }],
    [{ osImages: [A] }, { osImages: [B] }],
    [{ kmsRoots: [A] }, { kmsRoots: [B] }],
    [{ devices: [A] }, { devices: [B] }],
    [{ mrAggregated: [A] }, { mrAggregated: [B] }],
  ])('never replace one of the file (%#)', (file, given) => {
    expect([withPublished(file, {}, null), withPublished({}, given, null)]).toStrictEqual([file, given]);
    expect(() => withPublished(file, given, null)).toThrow(usage('already names'));
  });

  it('may choose one of its images', () => {
    for (const osImageHash of [B.toUpperCase(), bytes(32, 0xbb)])
      expect(withPublished({ osImages: [A, B] }, { osImageHash }, null)).toEqual({ osImageHash });
  });

  it('may repeat its number of GPUs', () => {
    for (const [file, count] of [
      [{ gpus: 2 }, 2],
      [{ gpus: 2 }, null],
      [{}, 2],
    ] as const)
      expect(withPublished(file, {}, count)).toEqual({ gpus: 2 });
    expect(() => withPublished({ gpus: 2 }, {}, 1)).toThrow(usage('number of GPUs'));
  });
});
