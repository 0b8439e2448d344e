// Which further requests a server's first response causes.
import { expect, it } from 'vitest';
import { newChallenge, newSiteChallenge } from '../../../src/attestation/verdict/challenge.ts';
import { getWith, judgeUrl } from '../../../src/attestation/verdict/judge-url.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { TRUST } from '../../support/verifier/verdicts.ts';

const ORDINARY = certificate({ subject: 'app', key: testKey('app') }).der;
const LIST = `${'ab'.repeat(32)}  cert-app.invalid.pem\n`;
const FOLDER = 'https://app.invalid/evidences/';

/** Asks a server that has these files, and gives every other request this status. */
async function failureAt(path: string, status: number, files: Record<string, string> = {}) {
  const paths: string[] = [];
  const get = async ({ pathname }: URL) => {
    paths.push(pathname);
    const body = Buffer.from(files[pathname] ?? '');
    return { status: pathname in files ? 200 : status, body, certificate: ORDINARY, retryAfterMs: 60_000 };
  };
  const error = await judgeUrl(`https://app.invalid${path}`, get, TRUST).catch((cause: unknown) => cause);
  return { error, paths };
}

it('marks its challenges as the specification says', () => {
  expect(Buffer.from(newChallenge()).toString('latin1')).toMatch(/^dstack\/1[^]{24}$/);
  expect(Buffer.from(newSiteChallenge()).toString('latin1')).toMatch(/^dstack\/1\+site\/1:[^]{24}$/);
});

it.each([
  ['', 404, true],
  ['', 429, false],
  ['/app/attestation', 404, false],
  ['/evidences/old', 404, false],
  ['/evidences', 429, true],
])('after "%s" answers %d, it looks for the files of an ingress: %s', async (path, status, looks) => {
  expect((await failureAt(path, status)).paths.includes('/evidences/sha256sum.txt')).toBe(looks);
});

it('names the file of an ingress that is missing or has no evidence', async () => {
  const list = { '/evidences/sha256sum.txt': LIST };
  expect((await failureAt('', 404, list)).error).toMatchObject({
    code: 'UNAVAILABLE',
    message: `${FOLDER}quote.json cannot be had: status 404`,
  });
  expect((await failureAt('', 404, { ...list, '/evidences/quote.json': '{}' })).error).toMatchObject({
    code: 'INPUT_UNREADABLE',
    message: `cannot use ${FOLDER}quote.json`,
    cause: { code: 'INPUT_UNREADABLE' },
  });
});

it.each([
  [{ code: 'DEPTH_ZERO_SELF_SIGNED_CERT' }, true],
  [{ cause: Object.assign(new Error('tls'), { code: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' }) }, true],
  [{ cause: Object.assign(new Error('tcp'), { code: 'ECONNREFUSED' }) }, false],
  [{ cause: 'CERT' }, false],
])('takes a failure of fetch with %j for one of the certificate: %s', async (members, isOfCertificate) => {
  const get = getWith(() => Promise.reject(Object.assign(new Error('fetch failed'), members)));
  await expect(get(new URL(FOLDER), 1)).rejects.toThrow(isOfCertificate ? 'fetch does not trust' : 'gives no answer');
});
