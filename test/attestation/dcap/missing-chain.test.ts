import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it, onTestFinished } from 'vitest';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { judgeEvidence, publicServices, recordedSources, type Sources } from '../../../src/attestation/index.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { pccsOf, tdxHost, withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { certificate } from '../../support/mini-ca.ts';
import { NOW, pki, signedCollateral } from '../../support/signed-collateral.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const [host, neighbour] = [tdxHost(4), tdxHost(5)];

async function outcome(quote: Uint8Array, sources: Sources, roots = [pki.root]): Promise<string> {
  const { refusal } = await judgeEvidence(quote, { at: new Date(NOW * 1000), sources, roots, accept: OTHER_DEMANDS });
  return refusal === null ? 'accepted' : `${refusal.code}: ${messageChain(refusal)}`;
}

const fileWith = (pckCertificateChain: string | null, collateral = signedCollateral()): Sources =>
  recordedSources(collateralJson({ ...collateral, pckCertificateChain }));

async function online(...served: Parameters<typeof pccsOf>) {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  server.respond = pccsOf(...served);
  return { ...publicServices(fetch, { pccsUrl: server.url }), asked: server.asked };
}

it.each([neighbour.chain, 'no PEM', ''])('a quote that carries a chain is judged by it (%#)', async (chain) => {
  expect(await outcome(host.quote, fileWith(chain))).toBe('accepted');
});

describe.each([2, 3] as const)('a quote of certification type %i', (type) => {
  const quote = withoutChain(host.quote, type);

  it('is accepted with its chain in a file, or at a PCCS', async () => {
    expect(await outcome(quote, fileWith(`\n${host.chain}\0`))).toBe('accepted');
    const pccs = await online([neighbour, host]);
    expect(await outcome(quote, pccs)).toBe('accepted');
    expect(pccs.asked[0]).toMatch(
      new RegExp(`\\?qeid=${host.qeId}&encrypted_ppid=[0-9A-F]{${type * 256}}&cpusvn=(03){16}&pcesvn=0D00&pceid=0000$`),
    );
  });

  it('is refused without a certificate, with what to do', async () => {
    expect(await outcome(quote, fileWith(null))).toMatch(
      /^PCK_CERTIFICATION_UNSUPPORTED: .*no certificate.*quote provider library/,
    );
    expect(await outcome(quote, await online([]))).toMatch(
      /^COLLATERAL_UNAVAILABLE: .*has none for its host.*quote provider library/,
    );
    expect(await outcome(quote, await online([host], { level: '00'.repeat(18) }))).toMatch(
      /another TCB level.*quote provider library/,
    );
  });

  it("is not called forged for another machine's chain", async () => {
    expect(await outcome(quote, fileWith(neighbour.chain))).toMatch(/^COLLATERAL_REJECTED: .*of another machine/);
  });

  it('is refused when the certificate is revoked, or under another root', async () => {
    expect(await outcome(quote, fileWith(host.chain, signedCollateral(NOW, {}, 'pck')))).toMatch(
      /^CERTIFICATE_REVOKED/,
    );
    expect(await outcome(quote, fileWith(host.chain), [])).toMatch(/^ISSUER_UNKNOWN/);
  });

  it('causes no lookup when its own signature is wrong', async () => {
    const pccs = await online([host]);
    expect(await outcome(quote.with(200, 1), pccs)).toMatch(/^QUOTE_SIGNATURE_INVALID/);
    expect(pccs.asked).toEqual([]);
  });
});

it.each([
  ["the vendor's root", [], 'ISSUER_UNKNOWN'],
  ['a root of the same name', [createDevelopmentTdxPki(new Uint8Array(32)).root], 'CERTIFICATE_SIGNATURE_INVALID'],
])('simulated evidence under %s is refused for that, before any lookup', async (_, roots, code) => {
  const pccs = await online([]);
  for (const sources of [fileWith(null), recordedSources('[]'), pccs])
    expect(await outcome(host.quote, sources, roots)).toContain(
      `${code}: the evidence is not signed under the trusted root`,
    );
  expect(pccs.asked).toEqual([]);
});

describe('a quote without a chain is refused', () => {
  const quote = withoutChain(host.quote);
  const key = generateKeyPairSync('ec', { namedCurve: 'secp256k1' }).privateKey;

  it.each([
    ['is too long', host.chain.padEnd(16_385), /^COLLATERAL_ANSWER_INVALID: .*more than 16384 characters/],
    ['is not PEM', 'no PEM', /^COLLATERAL_ANSWER_INVALID: .*not certificates in PEM/],
    [
      'has a key of an unknown curve',
      certificatePem(certificate({ subject: 'PCK', key }).der),
      /^COLLATERAL_REJECTED: .*of another machine/,
    ],
  ])('when the chain in the file %s', async (_, chain, refusal) => {
    expect(await outcome(quote, fileWith(chain))).toMatch(refusal);
  });

  it('when the PCCS denies the request', async () => {
    const pccs = publicServices(async () => new Response('', { status: 403 }), { pccsUrl: 'http://pccs.invalid' });
    expect(await outcome(quote, pccs)).toMatch(/^COLLATERAL_UNAVAILABLE: .*answered the request for it with 403/);
  });

  it('when its platform id is shorter than its type says', async () => {
    // The type and the length take the six bytes before the data.
    const short = withoutChain(host.quote, 2).with(-276 - 6, 3);
    expect(await outcome(short, fileWith(host.chain))).toMatch(/^QUOTE_MALFORMED: .*276 bytes instead of 404/);
  });
});
