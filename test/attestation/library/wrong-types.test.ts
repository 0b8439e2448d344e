// A value of the wrong type is refused, or the verdict is no weaker than without it.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { readTcbPolicy } from '../../../src/attestation/appraisal/tcb-policy.ts';
import * as library from '../../../src/attestation/index.ts';
import { parseAgentConfig } from '../../../src/guest-agent/config/agent-config.ts';
import { appraisalPolicyOf, appraisalTable } from '../../../src/kms/config/appraisal-config.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { SEED } from '../../support/agent-directory.ts';
import { bytes } from '../../support/agent-fixture.ts';
import { CHALLENGE, testGpus } from '../../support/attestation/gpu-machine.ts';
import {
  collateralWith,
  libraryOptions,
  startMachine,
  type VerifiableMachine,
  verify,
} from '../../support/cli/machines.ts';
import { clock } from '../../support/running-agent.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';
import { wrongTypes } from '../../support/wrong-types.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const ADVISORY = 'INTEL-SA-00615';
const hexOf = (length: number): string => 'ab'.repeat(length);

/** Expected values that the machine does not meet. */
const UNMET = {
  challenge: hexOf(32),
  reportData: hexOf(64),
  appId: hexOf(20),
  composeHash: hexOf(32),
  composeHashes: [hexOf(32)],
  osImageHash: hexOf(32),
  osImages: [hexOf(32)],
  kmsRoots: [hexOf(91)],
  devices: [hexOf(32)],
  mrAggregated: [hexOf(32)],
  platforms: ['nitro'],
  gcpProjects: ['1'],
  minimumTcbEvaluationNumber: 999,
  gpus: 2,
  connection: true,
} satisfies Required<Omit<library.Expected, 'accept' | 'strict'>>;

const isAccepted = (verdict: Promise<{ readonly accepted: boolean }>): Promise<boolean> =>
  verdict.then(
    ({ accepted }) => accepted,
    (error: unknown) => (expect(error).toHaveProperty('code'), false),
  );

/** An instance of a class whose getters give the values. */
const inheriting = (values: object, own: object = {}) => Object.assign(Object.create(values), own) as never;

const optionsOf = (machine: VerifiableMachine) => ({ ...libraryOptions(machine), accept: OTHER_DEMANDS });

async function machineAndEvidence(gpus = 0) {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  const machine = await startMachine('tdx', { tls: 'off' }, gpus);
  const { attestation } = await new DstackClient(machine.agent.directory.dstackSock).attest('data');
  const judge = (more: object) => isAccepted(library.judgeEvidence(attestation, { ...optionsOf(machine), ...more }));
  return { machine, attestation, judge };
}

it('the library accepts outdated firmware by no value of another type', async () => {
  const { machine, judge } = await machineAndEvidence();
  const sources = library.recordedSources(readFileSync(collateralWith(machine, 'OutOfDate', [ADVISORY])));
  for (const [name, right, others] of [
    ['acceptedTcbStatuses', ['OutOfDate'], { acceptedAdvisoryIds: [ADVISORY] }],
    ['acceptedAdvisoryIds', [ADVISORY], { acceptedTcbStatuses: ['OutOfDate'] }],
  ] as const) {
    expect(await judge({ sources, tcb: { ...others, [name]: right } })).toBe(true);
    for (const [form, wrong] of wrongTypes(right))
      expect(await judge({ sources, tcb: { ...others, [name]: wrong } }), `${name}: ${form}`).toBe(false);
  }
  for (const [form, tcb] of wrongTypes({ acceptedTcbStatuses: ['OutOfDate'], acceptedAdvisoryIds: [ADVISORY] }))
    expect(await judge({ sources, tcb }), form).toBe(false);
});

it('the library loses no demand that has another type, or is inherited', async () => {
  const { judge } = await machineAndEvidence();
  expect(await judge({})).toBe(true);
  const demands: [string, unknown, (values: object) => object][] = [
    ...Object.entries(UNMET).map(([name, value]): (typeof demands)[0] => [name, value, (expected) => ({ expected })]),
    ['minimumTcbEvaluationNumber', 999, (tcb) => ({ tcb })],
  ];
  for (const [name, right, options] of demands) {
    expect(await judge(options(inheriting({ [name]: right }))), `${name}: inherited`).toBe(false);
    for (const [form, wrong] of wrongTypes(right))
      expect(await judge(options({ [name]: wrong })), `${name}: ${form}`).toBe(false);
  }
  for (const [name, right] of Object.entries({ strict: true, expected: UNMET, gpus: {}, sevSnpTcbRequirements: [] }))
    for (const [form, wrong] of wrongTypes(right))
      expect(await judge({ [name]: wrong }), `${name}: ${form}`).toBe(false);
});

it('verifyUrl and expect files lose no inherited demand', async () => {
  const { machine } = await machineAndEvidence();
  const composeHash = createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex');
  const ask = (expected: object, inherited: object = {}) =>
    isAccepted(library.verifyUrl(machine.url, expected, inheriting(inherited, optionsOf(machine))));
  expect(await ask({ composeHash })).toBe(true);
  expect(await ask(inheriting({ composeHash: UNMET.composeHash }))).toBe(false);
  expect(await ask(inheriting({ devices: UNMET.devices }, { version: 1, composeHashes: [composeHash] }))).toBe(false);
  for (const options of [{ tcb: { minimumTcbEvaluationNumber: 999 } }])
    expect(await ask({ composeHash }, options)).toBe(false);
});

it('no number of GPUs is lost', async () => {
  const { machine } = await machineAndEvidence(1);
  const response = await fetch(
    `${machine.url}/attestation?gpus=true&challenge=${Buffer.from(CHALLENGE).toString('hex')}`,
  );
  const answer = await response.text();
  const { bundles, bootRecord } = library.gpusInAnswer(answer);
  const own = { challenge: CHALLENGE, bundles, bootRecord };
  const judge = (gpus: object) =>
    isAccepted(library.judgeEvidence(answer, { ...optionsOf(machine), gpus: gpus as never }));
  expect(await judge(own)).toBe(true);
  for (const values of [{ count: 2 }, { sessionKeyHash: CHALLENGE }])
    expect(await judge(inheriting(values, own))).toBe(false);
  for (const [form, count] of wrongTypes(2)) expect(await judge({ ...own, count }), form).toBe(false);

  const evidence = library.parseGpuBundle(testGpus(1).collect(CHALLENGE));
  const { device, reference } = testGpus(1).roots;
  const answers = testGpus(1).answers;
  const options = { now: clock(), nonce: CHALLENGE, roots: { device, reference }, answers };
  expect((await library.judgeGpus(evidence, options)).devices).toHaveLength(1);
  await expect(library.judgeGpus(evidence, inheriting({ expectedGpus: 2 }, options))).rejects.toHaveProperty('code');
});

it('the Verifier service refuses a demand of another type', async () => {
  const { machine, attestation } = await machineAndEvidence();
  const collateral = readFileSync(machine.trust.collateral ?? '', 'utf8');
  const { post } = await startTestVerifier({ clock, roots: developmentRoots(bytes(SEED)), collateral });
  for (const path of ['/prpc/Verify?json', '/dstack.verifier.v1.Verifier/Verify']) {
    const accepts = async (more: object) =>
      (await post(path, { evidence_text: attestation, accept: OTHER_DEMANDS, ...more })).json['accepted'] === true;
    expect(await accepts({})).toBe(true);
    for (const [name, right] of Object.entries(UNMET)) {
      const field = name.replaceAll(/[A-Z]/g, '_$&').toLowerCase();
      if (Array.isArray(right)) expect(await accepts({ [field]: right }), field).toBe(false);
      // JSON writes null for what is no number, and nothing for a function.
      const forms = wrongTypes(right).filter(([, wrong]) => (JSON.stringify(wrong) ?? 'null') !== 'null');
      for (const [form, wrong] of forms) {
        // Proto3 JSON reads a number in text, and the machine has the first edition.
        if (name === 'minimumTcbEvaluationNumber' && wrong === '1') continue;
        const value = Array.isArray(right) ? { any_of: wrong } : wrong;
        expect(await accepts({ [field]: value }), `${path} ${field}: ${form}`).toBe(false);
      }
    }
  }
});

it('dstack verify refuses an option whose text is no value', async () => {
  const { machine, attestation } = await machineAndEvidence();
  const file = join(machine.agent.directory.path, 'evidence');
  writeFileSync(file, attestation);
  expect((await verify(machine, file)).status).toBe(0);
  const single = ['expect', 'compose', 'appId', 'osImage', 'minTcbEvaluation', 'challenge', 'reportData', 'gpus', 'at'];
  for (const text of ['', ' ', 'null', 'undefined', 'NaN', 'Infinity', '-1', 'false'])
    for (const name of [...single, 'sevSnpTcbRequirements', 'device', 'measurement', 'accept', 'gpuTolerate']) {
      const value = single.includes(name) || name === 'sevSnpTcbRequirements' ? text : [text];
      expect((await verify(machine, file, { [name]: value })).status, `${name} "${text}"`).toBe(2);
    }
});

it.each([
  ['accepted_tcb_statuses', 'acceptedTcbStatuses', ['OutOfDate']],
  ['accepted_advisory_ids', 'acceptedAdvisoryIds', [ADVISORY]],
  ['tcb_grace_period', 'tcbGraceSeconds', 60],
  ['minimum_tcb_evaluation_number', 'minimumTcbEvaluationNumber', 17],
] as const)('the setting %s and its twin in the libraries take the same types', (setting, option, right) => {
  expect(appraisalPolicyOf(appraisalTable.parse({ [setting]: right }))).toMatchObject(
    readTcbPolicy({ [option]: right }),
  );
  for (const [form, wrong] of wrongTypes(right)) {
    expect(() => readTcbPolicy({ [option]: wrong }), form).toThrow(option);
    expect(appraisalTable.safeParse({ [setting]: wrong }).success, form).toBe(false);
    expect(() => parseAgentConfig({ default: { core: { [setting]: wrong } } }, 'test'), form).toThrow(setting);
  }
});
