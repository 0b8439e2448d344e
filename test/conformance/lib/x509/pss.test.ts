import { describe, expect, it } from 'vitest';
import { snpRoot } from '../../../../src/attestation/sev-snp/root.ts';
import { type Certificate, parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import { publicKeyOf } from '../../../../src/lib/x509/path.ts';
import { parsePemChain } from '../../../../src/lib/x509/pem.ts';
import { isPssSha384, isSignedBy } from '../../../../src/lib/x509/signature.ts';
import { captureText } from '../../../support/conformance.ts';

const [asvk, ark] = parsePemChain(captureText('sev-snp/genoa-vlek-chain.pem'), 2).map(parseCertificate) as [
  Certificate,
  Certificate,
];

describe('RSASSA-PSS with SHA-384', () => {
  it("verifies certificates of AMD's", () => {
    expect(isSignedBy(asvk, publicKeyOf(ark, 'ec-or-rsa'))).toBe(true);
    expect(isPssSha384(asvk.signatureAlgorithmRaw)).toBe(true);
    expect([...snpRoot(ark.raw).raw]).toEqual([...ark.raw]);
    expect(isSignedBy(ark, publicKeyOf(asvk, 'ec-or-rsa'))).toBe(false);
  });
});
