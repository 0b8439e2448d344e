import { describe, expect, it } from 'vitest';
import {
  gpusInAnswer,
  judgeEvidence,
  judgeGpus,
  type JudgeOptions,
  knownImages,
  nvidiaRoots,
  parseExpectFile,
  parseGpuBundle,
  publicServices,
  recordedSources,
  verifyGpus,
  verifyUrl,
} from '../../../src/attestation/index.ts';
import { evidenceIndex, evidenceRoots } from '../../support/attestation/evidence-index.ts';
import { CHALLENGE, testGpus } from '../../support/attestation/gpu-machine.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex, vector, vectorText } from '../../support/vectors.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';
import { clock } from '../../support/development-kms.ts';

const EVIDENCE = vector('evidence/tdx.bin');
const OPTIONS = {
  at: new Date(evidenceIndex.made_at * 1000),
  sources: recordedSources(vectorText('evidence/collateral.json')),
  roots: [evidenceRoots.tdx],
  accept: OTHER_DEMANDS,
};
const WRONG = '00'.repeat(32);
const judge = (more: object) => judgeEvidence(EVIDENCE, { ...OPTIONS, ...more } as JudgeOptions);

it.each<[object, string]>([
  [{ expectations: {} }, 'would not be checked'],
  [{ composeHash: WRONG }, 'put it into expected'],
  [{ connection: true }, 'put it into expected'],
  [{ compose_hash: WRONG }, 'would not be checked'],
  [{ timeoutMs: 5 }, 'timeoutMs is not an option, and would not be checked. The options are expected, '],
  [{ tcb: { minimumTcbEvaluationNumbr: 99 } }, 'minimumTcbEvaluationNumbr is not an option'],
  [{ strict: 'true' }, 'neither true nor false'],
  [{ accept: 'OutOfDate' }, 'not a list'],
  [{ tcb: { acceptedAdvisoryIds: 'any' } }, 'name each status and advisory in accept'],
  [{ tcb: { tcbGraceSeconds: 1 } }, 'name each status and advisory in accept'],
  [{ expected: Promise.resolve({ composeHash: WRONG }) }, 'await it'],
  [{ expected: new Map([['composeHash', WRONG]]) }, 'class Map'],
  [{ expected: [] }, 'class Array'],
  [{ expected: null }, 'is null'],
  [{ expected: '{"version":1}' }, 'a string'],
  [{ tcb: Promise.resolve({}) }, 'await it'],
  [{ tcb: { acceptedTcbStatuses: 'UpToDate OutOfDate' } }, 'list of texts'],
  [{ tcb: { acceptedAdvisoryIds: 'all' } }, 'list of texts, or "any"'],
  [{ tcb: { tcbGraceSeconds: -1 } }, 'tcbGraceSeconds must be a number'],
  [{ tcb: { minimumTcbEvaluationNumber: Number.NaN } }, 'minimumTcbEvaluationNumber must be a number'],
  [{ gpus: { challenge: WRONG, bundles: [] } }, 'challenge must be bytes'],
  [{ tcb: { measurements: { deviceId: [WRONG] } } }, 'would not be checked'],
  [{ gpus: { challenge: new Uint8Array(32), bundles: [], bootRecord: null, expectedGpus: 2 } }, 'would not be checked'],
  [{ gpus: { challenge: new Uint8Array(32), bundles: [], allowSignersOnHold: 'false' } }, 'neither true nor false'],
  [{ sources: 'collateral.json' }, 'recordedSources'],
  [{ images: { [WRONG]: [] } }, 'knownImages'],
  [{ roots: evidenceRoots.tdx }, 'must be a list'],
])('throws for the options %o', async (more, reason) => {
  await expect(judge(more)).rejects.toMatchObject({ code: 'USAGE', message: expect.stringContaining(reason) });
});

it('takes null for an absent option that demands nothing', async () => {
  expect((await judge({ tcb: null, images: null, serverCertificate: null })).accepted).toBe(true);
});

it('checks an expectation that an object inherits', async () => {
  const { refusal } = await judge({ expected: Object.create({ composeHash: WRONG }) });
  expect(refusal?.code).toBe('COMPOSE_HASH_MISMATCH');
});

it('reads an expect file that was read as text with its byte order mark', () => {
  expect(parseExpectFile(`\uFEFF{"version":1,"osImages":["${WRONG}"]}`)).toEqual({ osImages: [WRONG] });
});

it('takes strict: false for nothing', async () => {
  const { refusal } = await judge({ strict: false, accept: ['simulated'], expected: { strict: false } });
  expect(refusal?.code).toBe('EXPECTATION_MISSING');
});

it("judgeGpus returns only if NVIDIA's answers can be had", async () => {
  const gpus = testGpus(1);
  const evidence = parseGpuBundle(gpus.collect(CHALLENGE));
  const options = { now: clock(), nonce: CHALLENGE, roots: gpus.roots };
  expect(await judgeGpus(evidence, { ...options, answers: gpus.answers })).toMatchObject({ verified: true });
  await expect(judgeGpus(evidence, { ...options, answers: OPTIONS.sources.gpus })).rejects.toMatchObject({
    name: 'CollateralError',
    code: 'COLLATERAL_UNAVAILABLE',
  });
});

describe('evidence', () => {
  it.each<[string, unknown]>([
    ['an ArrayBuffer', Uint8Array.from(EVIDENCE).buffer],
    ['hex', hex(EVIDENCE)],
    ['JSON text', JSON.stringify({ attestation: hex(EVIDENCE) })],
    ['parsed JSON', { attestation: hex(EVIDENCE) }],
    ["an SDK's result", { attestation: Buffer.from(EVIDENCE) }],
  ])('is read as %s', async (_, evidence) => {
    expect((await judgeEvidence(evidence as object, OPTIONS)).accepted).toBe(true);
  });

  it.each([undefined, 7, Promise.resolve(EVIDENCE), new Response('')])('is not %o', async (evidence) => {
    await expect(judgeEvidence(evidence as object, OPTIONS)).rejects.toMatchObject({ code: 'USAGE' });
  });
});

it('reads known images as text and in any case, and refuses what is not such a list', () => {
  const list = { [`0x${'AB'.repeat(32)}`]: [{ measurement: 'CD'.repeat(48) }] };
  for (const file of [list, JSON.stringify(list), Buffer.from(JSON.stringify(list))])
    expect(knownImages(file).known.launchMeasurements('ab'.repeat(32))).toEqual([{ measurement: 'cd'.repeat(48) }]);
  for (const file of ['images.json', [], { name: [] }, { [WRONG]: [{ mrtd: 'ab' }] }])
    expect(() => knownImages(file)).toThrow(expect.objectContaining({ code: 'INPUT_UNREADABLE' }));
});

it("reads the response of AttestGpu, and an SDK's list, as the bundle in them", () => {
  const bundle = testGpus(2).collect(CHALLENGE);
  const about = { vendor: 'nvidia', format: 'nvidia-nvattest-collect-evidence-json-v1' };
  const response = { bundles: [{ ...about, evidence: hex(bundle) }] };
  expect(parseGpuBundle(bundle)).toHaveLength(2);
  for (const form of [response, JSON.stringify(response), [{ ...about, evidence: bundle }]])
    expect(parseGpuBundle(form)).toEqual(parseGpuBundle(bundle));
});

it.each([{ count: 2 }, { expectedGPUs: 2 }, { now: new Date() }, { nonce: undefined }])(
  'judgeGpus throws for %o',
  async (more) => {
    const options = { now: 1, nonce: new Uint8Array(32), roots: nvidiaRoots(), answers: OPTIONS.sources.gpus };
    await expect(judgeGpus([], { ...options, ...more } as typeof options)).rejects.toMatchObject({ code: 'USAGE' });
  },
);

describe('an argument of the wrong type is named', () => {
  const gpus = { now: 1, nonce: new Uint8Array(32), roots: nvidiaRoots() };
  const known = { ...gpus, answer: () => null };
  const expected = { composeHash: WRONG };
  const wrong = 7 as never;

  it.each<[string, () => unknown]>([
    ['answer must be a function', () => verifyGpus([], { ...gpus, answer: wrong })],
    ['answers must be the member gpus', () => judgeGpus([], { ...gpus, answers: wrong })],
    ['the evidence must come from parseGpuBundle', () => verifyGpus(wrong, known)],
    ['roots must come from nvidiaRoots', () => verifyGpus([], { ...known, roots: wrong })],
    ['expectedGpus must be a number', () => verifyGpus([], { ...known, expectedGpus: '2' as never })],
    ['toleratedMeasurements must be a list', () => verifyGpus([], { ...known, toleratedMeasurements: wrong })],
    ['publicServices needs fetch', () => publicServices(wrong)],
    ['the URL must be a text', () => verifyUrl(wrong, expected, { fetch: async () => new Response() })],
    ['fetch must be a function', () => verifyUrl('https://app.invalid', expected, { fetch: wrong })],
    ['is an object that is not JSON', () => judgeEvidence({ quote: 1n }, OPTIONS)],
  ])('%s', async (text, call) => {
    await expect(async () => call()).rejects.toEqual(refusedWith('USAGE', text));
  });
});

it.each([
  [{ measurement: 'cd'.repeat(48) }, 'must be a list of measurements'],
  [[{ measurement: 7 }], 'must be 48 bytes of hex'],
])('refuses %j as the launches of a known image', (launches, text) => {
  expect(() => knownImages({ [WRONG]: launches })).toThrow(refusedWith('INPUT_UNREADABLE', text));
});

it.each([
  ['65 bundles', Array.from({ length: 65 }, () => ({ evidence: '00' }))],
  ['a bundle without hex or base64', [{ evidence: '?' }]],
])('refuses an answer with %s', (text, bundles) => {
  expect(() => gpusInAnswer({ gpu_evidence: bundles })).toThrow(refusedWith('INPUT_UNREADABLE', text));
});
