import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { checkOf } from '../../../src/attestation/verdict/check.ts';
import { judgeAnswer } from '../../../src/attestation/verdict/judge-answer.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import type { DevelopmentPlatform } from '../../../src/cli/dev/platforms.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueTempCa } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { NOW } from '../../support/development-kms.ts';
import { APP, attestationOf, CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { raCertificate } from '../../support/verifier/ra-certificate.ts';
import { rowOf, TRUST, verdictOn, WITHOUT_AMD_LISTS } from '../../support/verifier/verdicts.ts';

const DATA = new Uint8Array(64).fill(7, 0, 8);
const { machine: TDX } = machineOn('tdx');
const ANSWER = Buffer.from(await attestationOf(TDX));
const CERTIFICATE = (await raCertificate(TDX)).der;
const HASH = expect.stringMatching(/^[\da-f]{64}$/);

/** An attestation, and the hardware's part of it alone. */
async function formsOn(kind: DevelopmentPlatform) {
  const made = await machineOn(kind).machine.attest(DATA);
  const { platform } = made;
  const bare =
    'quote' in platform
      ? platform.quote
      : 'report' in platform
        ? platform.report
        : 'nsmQuote' in platform
          ? platform.nsmQuote
          : platform.attestationDoc;
  return { whole: encodeAttestation(made), bare };
}
const FORMS = {
  tdx: await formsOn('tdx'),
  'gcp-tdx': await formsOn('gcp-tdx'),
  'sev-snp': await formsOn('sev-snp'),
  nitro: await formsOn('nitro'),
  'nitro-tpm': await formsOn('nitro-tpm'),
};
const DOCUMENT = {
  userData: hex(DATA),
  nonce: null,
  timestamp: new Date(NOW * 1000).toISOString().replace('.000', ''),
  pcrs: { 4: expect.any(String) },
};

it.each([
  ['tdx', 'tdx-quote', 'UpToDate', { reportData: hex(DATA), mrTd: expect.any(String) }],
  ['gcp-tdx', 'tdx-quote', 'UpToDate', { reportData: hex(DATA), mrTd: expect.any(String) }],
  ['sev-snp', 'snp-report', '', { reportData: hex(DATA), hostData: HASH }],
  ['nitro', 'nsm-document', '', { ...DOCUMENT, imageHash: machineOn('nitro').osImageHash }],
  ['nitro-tpm', 'nsm-document', '', { ...DOCUMENT, imageHash: null, bootPcrDigest: HASH }],
] as const)(
  'on %s, claims what the hardware signed, and a %s alone names no application',
  async (platform, kind, tcbStatus, launch) => {
    const options = { expected: { reportData: DATA } };
    const whole = await verdictOn(FORMS[platform].whole, options);
    const bare = await verdictOn(FORMS[platform].bare, options);
    expect(whole).toMatchObject({
      accepted: true,
      simulated: true,
      gpus: [],
      claims: { tcbStatus, launch, appInfo: { composeHash: HASH } },
    });
    expect(whole.application?.appId).toBe(platform === 'nitro' ? undefined : hex(APP.appId));
    expect(checkOf(whole.checks, 'application-measured').value).toBe(platform !== 'nitro');
    expect(checkOf(whole.checks, 'debug-disabled').value).toBe(platform === 'nitro-tpm' ? null : true);
    expect('revocation' in whole.claims).toBe(platform === 'sev-snp');
    expect(String(whole.claims['runtimeEvents']).includes(`app-id=${hex(APP.appId)}`)).toBe(
      !['sev-snp', 'nitro'].includes(platform),
    );
    expect('mrSystem' in (whole.claims['appInfo'] as object)).toBe(platform !== 'gcp-tdx');
    expect(bare).toMatchObject({ accepted: true, simulated: true, application: null, claims: { kind, ...launch } });
    // Only the vTPM names a project.
    const names = whole.checks.map(({ name }) => name).filter((name) => name !== 'gcp-project');
    expect(bare.checks.map(({ name }) => name)).toEqual(names);
    for (const name of ['debug-disabled', 'page-removal-hidden'] as const)
      expect(checkOf(bare.checks, name)).toEqual(checkOf(whole.checks, name));
  },
);

it('claims nothing for evidence under an unknown root', async () => {
  const { accepted, simulated, claims, gpus, checks } = await verdictOn(ANSWER, { roots: [] });
  expect([accepted, simulated, claims, gpus]).toEqual([false, false, {}, []]);
  expect(checks.filter(({ tier }) => tier !== 'none')).toMatchObject([{ name: 'hardware' }]);
});

it('refuses the answer to another challenge', async () => {
  const row = async (challenge: string) => rowOf(await verdictOn(ANSWER, { expected: { challenge } }), 'challenge');
  expect(await row(CHALLENGE)).toMatch(/^passed/);
  expect(await row(`${CHALLENGE}00`)).toMatch(/^failed: .*not made for this challenge/);
});

it.each([
  [DATA, {}, 'report data', 'passed'],
  [DATA, { isReportDataFresh: true }, 'challenge', 'passed'],
  [new Uint8Array(64), { isReportDataFresh: true }, 'challenge', 'failed'],
])('takes report data for fresh only if the verifier chose them (%#)', async (data, origin, name, result) => {
  const options = { ...TRUST, expected: { reportData: data.subarray(0, 8) } };
  const { verdict } = await judgeAnswer(encodeAttestation(await TDX.attest(data)), options, origin);
  expect(verdict.rows).toContainEqual(expect.objectContaining({ name, result }));
});

it('names evidence of other machines in the answer, which it has not judged', async () => {
  const row = async (more: object) =>
    rowOf(await verdictOn(Buffer.from(JSON.stringify({ attestation: String(ANSWER), ...more }))), 'other evidence');
  expect([await row({}), await row({ next: hex(FORMS.nitro.whole) })]).toEqual([undefined, 'not checked: at .next']);
});

it('fails the binding of a certificate that its chain has not signed', async () => {
  const sound = await verdictOn(CERTIFICATE);
  expect(sound).toMatchObject({ accepted: true, certificate: { tier: 'warning' } });
  expect(checkOf(sound.checks, 'binding')).toMatchObject({ tier: 'affirming', value: 'certificate key' });
  const otherCa = issueTempCa(randomP256Key(randomBytes), defaultValidity(NOW));
  const altered = await verdictOn(Buffer.from(certificatePem(CERTIFICATE) + certificatePem(otherCa)));
  for (const part of [altered, altered.certificate, checkOf(altered.checks, 'binding')])
    expect(part?.refusal?.code).toBe('CERTIFICATE_SIGNATURE_INVALID');
});

it('prefers a failed check to an unmet demand, and both to missing collateral', async () => {
  const { osImageHash, composeHash } = machineOn('sev-snp');
  const code = async (accept: string[], change = {}) =>
    (
      await verdictOn(FORMS['sev-snp'].whole, {
        accept,
        sources: WITHOUT_AMD_LISTS,
        expected: { osImageHash, composeHash, reportData: DATA, platforms: ['sev-snp'], ...change },
      })
    ).refusal?.code;
  expect(await code(['unchecked-firmware', 'simulated'])).toBe('COLLATERAL_UNAVAILABLE');
  expect(await code(['unchecked-firmware'])).toBe('SIMULATED_HARDWARE');
  expect(await code([], { appId: '00'.repeat(20) })).toBe('APP_ID_MISMATCH');
});
