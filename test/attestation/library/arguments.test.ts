import { describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  ANY_TCB,
  judgeEvidence,
  judgeGpus,
  type JudgeOptions,
  knownImages,
  nvidiaRoots,
  parseExpectFile,
  parseGpuBundle,
  recordedSources,
} from '../../../src/attestation/index.js';
import { evidenceIndex, evidenceRoots } from '../../support/attestation/evidence-index.js';
import { CHALLENGE, testGpus } from '../../support/attestation/gpu-machine.js';
import { hex, vector, vectorText } from '../../support/vectors.js';

const EVIDENCE = vector('evidence/tdx.bin');
const OPTIONS = {
  at: new Date(evidenceIndex.made_at * 1000),
  sources: recordedSources(vectorText('evidence/collateral.json')),
  roots: [evidenceRoots.tdx],
};
const WRONG = '00'.repeat(32);
const judge = (more: object) => judgeEvidence(EVIDENCE, { ...OPTIONS, ...more } as JudgeOptions);

it.each<[object, string]>([
  [{ expect: { composeHash: WRONG } }, 'write expected'],
  [{ expceted: { composeHash: WRONG } }, 'write expected'],
  [{ Expected: {} }, 'write expected'],
  [{ expectations: {} }, 'would not be checked'],
  [{ composeHash: WRONG }, 'put it into expected'],
  [{ connection: true }, 'put it into expected'],
  [{ compose_hash: WRONG }, 'would not be checked'],
  [{ nonce: 'ab' }, 'would not be checked'],
  [{ policy: { appId: 'a0' } }, 'would not be checked'],
  [{ reference: [new Uint8Array(48)] }, 'would not be checked'],
  [{ stirct: true }, 'write strict'],
  [{ strict: 'true' }, 'neither true nor false'],
  [{ accept: 'OutOfDate', strict: true }, 'not a list'],
  [{ accept: ['OutOfDate'] }, 'accept needs strict'],
  [{ expected: Promise.resolve({ composeHash: WRONG }) }, 'await it'],
  [{ expected: new Map([['composeHash', WRONG]]) }, 'class Map'],
  [{ expected: [] }, 'class Array'],
  [{ expected: null }, 'is null'],
  [{ expected: '{"version":1}' }, 'a string'],
  [{ tcb: Promise.resolve({}) }, 'await it'],
  [{ tcb: { minimumTcbEvaluationNumbr: 99 } }, 'write minimumTcbEvaluationNumber'],
  [{ tcb: { acceptedTcbStatuses: 'UpToDate OutOfDate' } }, 'list of texts'],
  [{ tcb: { measurements: { deviceId: [WRONG] } } }, 'would not be checked'],
  [{ sevSnpTcbRequirement: [] }, 'write sevSnpTcbRequirements'],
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

it('warns once of any other unknown option, and does not pass it on', async () => {
  const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => warning.mockRestore());
  const harmless = { timeoutMs: 5, logger: console, engine: {}, requestId: 'ab'.repeat(16) };
  expect([(await judge(harmless)).accepted, (await judge(harmless)).accepted]).toEqual([true, true]);
  expect(warning.mock.calls.map(([text]) => text)).toEqual(
    Object.keys(harmless).map((key) => `the options: ${key} is not an option, and is ignored`),
  );
});

it('reads an expect file that was read as text with its byte order mark', () => {
  expect(parseExpectFile(`\uFEFF{"version":1,"osImages":["${WRONG}"]}`)).toEqual({ osImages: [WRONG] });
});

it('lets no blanket weaken a strict verdict', async () => {
  const { refusal } = await judge({ tcb: ANY_TCB, expected: { strict: true } });
  expect(refusal?.code).toBe('EXPECTATION_MISSING');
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
