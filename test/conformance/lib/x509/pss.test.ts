import { describe, expect, it } from 'vitest';
import { snpRoot } from '../../../../src/attestation/sev-snp/root.js';
import { type Certificate, parseCertificate } from '../../../../src/lib/x509/certificate.js';
import { publicKeyOf } from '../../../../src/lib/x509/path.js';
import { parsePemChain } from '../../../../src/lib/x509/pem.js';
import { isPssSha384, isSignedBy } from '../../../../src/lib/x509/signature.js';
import { captureText } from '../../../support/conformance.js';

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
