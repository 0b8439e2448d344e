import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  type Expected,
  type JudgeOptions,
  judgeEvidence,
  knownImages,
  recordedSources,
  verifyEvidence,
} from '../../../src/attestation/index.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { evidenceIndex, evidenceRoots } from '../../support/attestation/evidence-index.ts';
import { NOW, root } from '../../support/attestation/mini-platform.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { SGX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { certificate } from '../../support/mini-ca.ts';
import { hex, vector, vectorText } from '../../support/vectors.ts';
import { oneCheck, OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const { made_at: madeAt, report_data: reportData, cases } = evidenceIndex;
const identityOf = (file: string): { readonly appId: string; readonly composeHash: string; readonly image: string } => {
  const info = cases.find((entry) => entry.file === file)?.app_info;
  return { appId: info?.app_id ?? '', composeHash: info?.compose_hash ?? '', image: info?.os_image_hash ?? '' };
};
const OPTIONS: JudgeOptions = {
  at: new Date(madeAt * 1000),
  sources: recordedSources(vectorText('evidence/collateral.json')),
  roots: [evidenceRoots.tdx, evidenceRoots.nitroEnclave, evidenceRoots.sevSnp.Milan ?? new Uint8Array()],
};
const judge = (file: string, options: Partial<JudgeOptions>): ReturnType<typeof judgeEvidence> =>
  judgeEvidence(vector(`evidence/${file}`), oneCheck({ ...OPTIONS, ...options }));
const FIRMWARE = ['SWHardeningNeeded', 'INTEL-SA-00615'];
const OTHER = '00'.repeat(32);

describe('expected values', () => {
  const { appId, composeHash, image } = identityOf('tdx.bin');
  const enclave = identityOf('nitro.bin').image;
  it.each<[string, Expected, string | null]>([
    ['tdx.bin', {}, null],
    ['tdx.bin', { reportData, appId, composeHash }, null],
    ['tdx.bin', { appId: `0x${appId.toUpperCase()}` }, null],
    ['tdx.bin', { appId: '00'.repeat(20) }, 'APP_ID_MISMATCH'],
    ['tdx.bin', { composeHash: OTHER }, 'COMPOSE_HASH_MISMATCH'],
    ['tdx.bin', { reportData: '00' }, 'REPORT_DATA_MISMATCH'],
    ['tdx.bin', { osImageHash: image }, 'IMAGE_NOT_VERIFIABLE'],
    ['sev-snp.bin', { appId: identityOf('sev-snp.bin').appId }, null],
    ['nitro.bin', { osImageHash: enclave }, null],
    ['nitro.bin', { osImageHash: OTHER }, 'IMAGE_HASH_MISMATCH'],
    // The enclave's run-time events name one, but nothing signs them.
    ['nitro.bin', { appId }, 'APPLICATION_NOT_MEASURED'],
  ])('%s with %j: %s', async (file, expected, code) => {
    const { accepted, refusal } = await judge(file, { expected });
    expect([accepted, refusal?.code ?? null]).toEqual([code === null, code]);
  });

  it('include the image of a trust domain, where its launch measurements are known', async () => {
    const { platform } = decodeAttestation(vector('evidence/tdx.bin'));
    const report = platform.kind === 'tdx' ? parseQuote(platform.quote).report : null;
    if (report?.kind !== 'td10' && report?.kind !== 'td15') throw new Error('not a trust domain');
    const [rtmr0, rtmr1, rtmr2] = [hex(report.rtmrs[0]), hex(report.rtmrs[1]), hex(report.rtmrs[2])];
    const launch = { mrtd: hex(report.mrTd), rtmr0, rtmr1, rtmr2 };
    const expected = { osImageHash: image };
    expect(await judge('tdx.bin', { expected, images: knownImages({ [image]: [launch] }) })).toMatchObject({
      accepted: true,
    });
    const others = knownImages({ [image]: [{ ...launch, rtmr2: '00'.repeat(48) }], [OTHER]: [launch] });
    expect(await judge('tdx.bin', { expected, images: others })).toMatchObject({ accepted: false });
  });
});

it('accepts no firmware but the newest, unless told to', async () => {
  const sources = recordedSources(SGX_SAMPLE.collateral);
  const options = { at: new Date(NOW * 1000), sources, roots: [root.der], accept: OTHER_DEMANDS };
  const { quote } = SGX_SAMPLE;
  expect((await judgeEvidence(quote, options)).refusal?.code).toBe('TCB_STATUS_NOT_ACCEPTED');
  const accept = [...OTHER_DEMANDS, ...FIRMWARE];
  expect((await judgeEvidence(quote, { ...options, accept })).accepted).toBe(true);
});

it('has the same checks for all evidence, in the same order', async () => {
  const verdicts = await Promise.all(
    ['tdx.bin', 'nitro.bin', 'sev-snp.bin', 'tdx-rtmr3-mismatch.bin'].map((file) => judge(file, {})),
  );
  const names = verdicts.map(({ checks }) =>
    [...checks.slice(0, 14), checks.at(-1)].map((check) => check?.name).join(' '),
  );
  expect(new Set(names).size).toBe(1);
});

it('throws the reason where a program decides', async () => {
  const evidence = vector('evidence/nitro-debug.bin');
  await expect(verifyEvidence(evidence, OPTIONS)).rejects.toMatchObject({ name: 'AppraisalError', code: 'DEBUG_MODE' });
  expect((await verifyEvidence(vector('evidence/nitro.bin'), oneCheck(OPTIONS))).accepted).toBe(true);
});

it.each<[string, object]>([
  ['a time that is none', { at: new Date('yesterday') }],
  ['a time in milliseconds', { at: madeAt * 1000 }],
  ['an expected value that is undefined, such as a missing variable', { expected: { appId: undefined } }],
  ['an expected value of another length', { expected: { appId: 'a0' } }],
  ['an expected value of another name', { expected: { app_id: '00'.repeat(20) } }],
])('refuses %s as a mistake of the caller', async (_, options) => {
  await expect(judge('tdx.bin', options)).rejects.toMatchObject({ name: 'VerifyInputError', code: 'USAGE' });
});

it('refuses an SGX enclave where an OS image is expected', async () => {
  const options = { at: new Date(NOW * 1000), sources: recordedSources(SGX_SAMPLE.collateral), roots: [root.der] };
  const expected = { osImages: ['00'.repeat(32)] };
  const { refusal } = await judgeEvidence(SGX_SAMPLE.quote, { ...options, accept: FIRMWARE, expected });
  expect(refusal).toEqual(refusedWith('IMAGE_NOT_VERIFIABLE', 'an SGX enclave boots no image'));
});

describe('a given root', () => {
  const key = generateKeyPairSync('ec', { namedCurve: 'secp256k1' }).privateKey;

  it.each([
    ['is not one certificate', root.der.subarray(0, 100)],
    ['has 2 certificates', Buffer.from(certificatePem(root.der) + certificatePem(evidenceRoots.tdx))],
    ['has neither a P-256, a P-384 nor an RSA key', certificate({ subject: 'Root', key }).der],
  ])('is refused when it %s', async (text, file) => {
    await expect(judge('tdx.bin', { roots: [file] })).rejects.toEqual(refusedWith('INPUT_UNREADABLE', text));
  });
});
