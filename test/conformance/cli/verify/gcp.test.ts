// A whole attestation of upstream dstack 0.6.6 on a real machine. Google's revocation list of that week is not among the
// captures, so a stand-in root signs Google's intermediate.
import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import type { VerifyCommandOptions } from '../../../../src/cli/verify/command.ts';
import { ACCEPTED, refused, verifyOn } from '../../../support/cli/verify-files.ts';
import { capture, captureJson } from '../../../support/conformance.ts';

const FOLDER = 'reports-0.6/gcp';
const IMAGE = '5aa762ee7cddc62174c13e1081d56f7ab2a9aebc513973a1d63b3775fda250ec';
const PROJECT = '227755509502';
const [LISTED = {}] = captureJson<Record<string, Record<string, string>[]>>(`${FOLDER}/images.json`)[IMAGE] ?? [];

const read = (name: string): Uint8Array => capture(`${FOLDER}/${name}`);

function verify(options: Partial<VerifyCommandOptions> = {}, listed: readonly object[] = [LISTED]) {
  const usual = {
    file: 'app-cert.pem',
    collateral: 'collateral.json',
    roots: ['stand-in-root.pem', 'intel-root.pem'],
    at: '2026-11-23T12:00',
    knownMeasurements: 'images.json',
    gcpProject: [PROJECT],
    osImage: IMAGE,
  };
  return verifyOn(read)({ ...usual, ...options }, { 'images.json': Buffer.from(JSON.stringify({ [IMAGE]: listed })) });
}

it('is accepted in its project, with its image and its registers', async () => {
  const outcome = await verify();
  expect(outcome).toMatchObject(ACCEPTED);
  expect(outcome.verdict).toMatchObject({
    simulated: true,
    imageVouchedBy: 'tee',
    claims: { teeVariant: 'dstack-gcp-tdx', tcbStatus: 'UpToDate', gcpProject: PROJECT },
  });
});

it('has only the vTPM to vouch for its image where no MRTD is listed', async () => {
  for (const listed of [[], [{ ...LISTED, mrtd: undefined }]])
    expect(await verify({}, listed)).toMatchObject({ exit: 0, verdict: { imageVouchedBy: 'vtpm' } });
});

it.each<[string, Partial<VerifyCommandOptions>, string]>([
  ['another project', { gcpProject: ['227755509503'] }, 'GCP_PROJECT_MISMATCH'],
  ['another platform', { gcpProject: [], platform: ['tdx'] }, 'PLATFORM_MISMATCH'],
  ['another image', { osImage: 'ab'.repeat(32) }, 'IMAGE_HASH_MISMATCH'],
  ['other firmware', { gcpPcr0: ['ab'.repeat(32)] }, 'IMAGE_HASH_MISMATCH'],
])('is refused where %s is expected', async (_, options, code) => {
  expect(await verify(options)).toMatchObject(refused(code));
});

it.each(['mrtd', 'pcr2', 'rtmr1', 'rtmr2'])('is refused where another %s is listed', async (name) => {
  const other = { ...LISTED, [name]: LISTED[name]?.replaceAll(/./g, '1') };
  const outcome = await verify({}, [other]);
  expect(outcome).toMatchObject(refused('IMAGE_HASH_MISMATCH'));
  expect(outcome.verdict).toMatchObject({ reason: expect.stringMatching(`they differ in ${name}$`) });
  expect(await verify({}, [other, LISTED])).toMatchObject(ACCEPTED);
});

it("the stand-in root vouches for the key of an intermediate that Google's own root has signed", () => {
  const real = new X509Certificate(read('google-intermediate.pem'));
  expect(real.verify(new X509Certificate(vendorRoots().gcpTpm ?? '').publicKey)).toBe(true);
  const { answers } = captureJson<{ answers: { url: string; body_base64: string }[] }>(`${FOLDER}/collateral.json`);
  const published = answers.find(({ url }) => url.endsWith('/ca.crt'))?.body_base64 ?? '';
  expect(new X509Certificate(Buffer.from(published, 'base64')).publicKey.equals(real.publicKey)).toBe(true);
});
