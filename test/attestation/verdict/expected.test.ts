import { describe, expect, it } from 'vitest';
import { NO_KNOWN_IMAGES } from '../../../src/attestation/appraisal/known-images.ts';
import type { PlatformEvidence } from '../../../src/attestation/evidence/attestation.ts';
import { type Expected, judgeEvidence, parseExpectFile } from '../../../src/attestation/index.ts';
import { checkOf } from '../../../src/attestation/verdict/check.ts';
import { readExpected } from '../../../src/attestation/verdict/expected-values.ts';
import { expectedChecks } from '../../../src/attestation/verdict/expected.ts';
import { judgeAnswer } from '../../../src/attestation/verdict/judge-answer.ts';
import { withPublished } from '../../../src/attestation/verdict/published.ts';
import { createQuoter } from '../../../src/guest-agent/quote.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { NOW } from '../../support/development-kms.ts';
import { attestationOf, CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { rowOf, TRUST, verdictOn } from '../../support/verifier/verdicts.ts';

const OTHER = '0f'.repeat(32);

function bareOf(platform: PlatformEvidence): Uint8Array {
  if ('quote' in platform) return platform.quote;
  if ('report' in platform) return platform.report;
  return 'nsmQuote' in platform ? platform.nsmQuote : platform.attestationDoc;
}

describe.each(['tdx', 'gcp-tdx', 'sev-snp', 'nitro', 'nitro-tpm'] as const)('a machine on %s', (platform) => {
  async function setUp() {
    const { machine } = machineOn(platform);
    const values = (await verdictOn(machine)).claims['appInfo'] as { deviceId: string; mrAggregated: string };
    return { machine, bare: bareOf((await machine.attest(new Uint8Array(64))).platform), ...values };
  }

  it('must be one of the expected devices, also by its bare evidence', async () => {
    const { machine, bare, deviceId } = await setUp();
    for (const source of [machine, bare]) {
      const verdict = await verdictOn(source, { expected: { devices: [OTHER, deviceId] } });
      expect(verdict.summary).toMatch(/^SIMULATED, device as expected/);
      expect(rowOf(verdict, 'device')).toBe(`passed: ${deviceId}`);
      expect((await verdictOn(source, { expected: { devices: [OTHER] } })).summary).toBe(
        `REFUSED DEVICE_MISMATCH: another device: its id is ${deviceId}`,
      );
    }
  });

  it('must have one of the expected measurements', async () => {
    const { machine, bare, mrAggregated } = await setUp();
    const expected = { mrAggregated: [OTHER, `0x${mrAggregated}`] };
    const verdict = await verdictOn(machine, { expected });
    expect(verdict.summary).toMatch(/^SIMULATED, measurement as expected/);
    expect(rowOf(verdict, 'measurement')).toBe(`passed: ${mrAggregated}`);
    expect((await verdictOn(machine, { expected: { mrAggregated: [OTHER] } })).summary).toBe(
      'REFUSED MEASUREMENT_MISMATCH: the machine has another mr_aggregated than expected',
    );
    expect((await verdictOn(bare, { expected })).summary).toMatch(/^REFUSED MEASUREMENT_MISMATCH: .* alone/);
  });
});

it.each([
  [1, undefined],
  [0, 'DEVICE_MISMATCH'],
])('a chip id of bytes %i whose hash is expected: %s', async (byte, code) => {
  const { confirmed } = await judgeAnswer(Buffer.from(await attestationOf(machineOn('sev-snp').machine)), TRUST);
  if (confirmed === null) throw new Error('not genuine');
  const rawDeviceId = new Uint8Array(64).fill(byte);
  const context = { claims: [], images: NO_KNOWN_IMAGES, vouchesForGpus: false, composeFile: null };
  const { checks } = await expectedChecks(
    readExpected({ devices: [sha256(rawDeviceId)] }),
    { ...confirmed, rawDeviceId },
    context,
  );
  expect(checkOf(checks, 'device-id').refusal?.code).toBe(code);
});

it("demands the highest minimum edition of Intel's ratings that anybody names", async () => {
  const { machine } = machineOn('tdx');
  const edition = Number(checkOf((await verdictOn(machine)).checks, 'tcb-evaluation-number').value);
  for (const higher of ['nobody', 'file', 'given', 'tcb']) {
    const of = (who: string) => ({ minimumTcbEvaluationNumber: edition + Number(who === higher) });
    const { refusal } = await verdictOn(machine, {
      expected: withPublished(of('file'), of('given'), null),
      tcb: of('tcb'),
    });
    expect(refusal?.code, higher).toBe(higher === 'nobody' ? undefined : 'TCB_EVALUATION_TOO_OLD');
  }
});

it('reads these demands from an expect file, which no option overrides', () => {
  const demands = { osImages: [OTHER], devices: [OTHER], mrAggregated: [OTHER], minimumTcbEvaluationNumber: 0 };
  const file = parseExpectFile({ version: 1, ...demands });
  expect(withPublished(file, {}, null)).toEqual(demands);
  expect(withPublished({}, {}, null)).toEqual({});
  expect(() => withPublished(file, { devices: [OTHER] }, null)).toThrow('already names the devices');
  expect(() => withPublished(file, { mrAggregated: [OTHER] }, null)).toThrow('already names the measurement');
});

it.each([
  ['devices', [OTHER], [[], OTHER, ['00'], null]],
  ['mrAggregated', [OTHER], [[], OTHER, [`${OTHER}00`], undefined]],
  ['minimumTcbEvaluationNumber', 2 ** 32 - 1, [2 ** 32, -1, 1.5, '20', null, undefined]],
])('refuses a malformed %s by name', (name, right, wrong) => {
  expect(() => readExpected({ [name]: right } as Expected)).not.toThrow();
  for (const value of wrong) expect(() => readExpected({ [name]: value } as Expected)).toThrow(name);
});

it('names a time that is not the present, also in a refusal', async () => {
  const { machine, ...code } = machineOn('tdx');
  const options = { ...TRUST, expected: { ...code, challenge: CHALLENGE }, accept: ['simulated'] };
  const usual = 'SIMULATED, application and operating system as expected, connection not checked';
  const evidence = await attestationOf(machine);
  expect((await judgeEvidence(evidence, { ...options, at: new Date() })).summary).toBe(usual);
  for (const hours of [-5, 5, 24 * 400]) {
    const at = new Date((NOW + hours * 3600) * 1000);
    const time = at.toISOString().replace('.000', '');
    const verdict = await judgeEvidence(evidence, { ...options, at });
    expect(verdict.summary).toMatch(
      new RegExp(`^${hours > 5 ? '(REFUSED|UNDECIDED) .*' : usual}, judged at ${time} and not now$`),
    );
    expect(rowOf(verdict, 'time')).toBe(`warning: judged at ${time}: this says nothing about the present`);
  }
});

it('says which call to use for the response of GetQuote on GCP, and downloads no image for it', async () => {
  const { machine, osImageHash } = machineOn('gcp-tdx');
  const vmConfig = (await machine.attest(new Uint8Array(64))).stack.config;
  const answer = await createQuoter({
    evidence: machine,
    vmConfig,
    simulatorForm: false,
  }).getQuote(Uint8Array.of(1));
  const images = { ...NO_KNOWN_IMAGES, files: { tdxImage: () => Promise.reject(new Error('downloaded')) } };
  const { summary } = await judgeEvidence(answer, { ...TRUST, images, expected: { osImageHash } });
  expect(summary).toMatch(/^REFUSED IMAGE_NOT_VERIFIABLE: on GCP .* Attest or Info/);
});
