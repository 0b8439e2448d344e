import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { proofForCertificate, proveWith } from '../../src/client/prove.ts';
import { makeProof } from '../../src/lib/crypto/key-proof.ts';
import { randomP256Key } from '../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';

const [key, NOW, LATEST] = [randomP256Key(randomBytes), 1000, 1000n + 3650n * 86_400n];
const proofKey = { key: randomBytes(32), rootEpoch: 1, appEpoch: 2 };
const CLIENT = { embedQuote: true, clientAuth: true, serverAuth: false, notAfter: null };
const proofOf = (wanted: object, of: typeof proofKey | null = proofKey) =>
  proofForCertificate(
    key,
    { ...CLIENT, ...wanted } as never,
    proveWith(() => of),
    NOW,
  );

it.each([{ embedQuote: false }, { clientAuth: false }, { serverAuth: true }])(
  'a certificate with %j gets no proof',
  async (wanted) => {
    expect(await proofOf(wanted)).toBeNull();
  },
);

it.each([
  [null, LATEST],
  [2000n, 2000n],
  [LATEST + 1n, LATEST],
])("a client's certificate that is to end at %s gets a proof that ends at %s", async (notAfter, end) => {
  expect(await proofOf({ notAfter })).toEqual(makeProof(proofKey, certificateReportData(key.spki), end));
});

it('a caller without a proof key sends none', async () => {
  expect(await proofOf({}, null)).toBeNull();
});
