import { describe, expect, it } from 'vitest';
import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { acceptCollateral, isOlder } from '../../../src/attestation/dcap/accept-collateral.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { developmentCertificate } from '../../../src/simulator/development-certificate.ts';
import { DAY, forged, NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const options = { root: pki.root, now: NOW };

function refusal(collateral: QuoteCollateral, wanted = WANTED, at = options): string {
  try {
    acceptCollateral(collateral, wanted, at);
  } catch (error) {
    if (error instanceof VerificationError) return error.code;
    throw error;
  }
  return 'accepted';
}

/** Changes the signature of a list, which ends with its last byte. */
function lastByteChanged(bytes: Uint8Array): Uint8Array {
  const changed = Uint8Array.from(bytes);
  changed[changed.length - 1] = (changed.at(-1) ?? 0) ^ 1;
  return changed;
}

describe('acceptCollateral', () => {
  const good = signedCollateral();
  const qeIdentity = good.qeIdentity.replace('"TD_QE"', '"QE"');
  const qeIdentitySignature = pki.keys.tcbSigner.sign(Buffer.from(qeIdentity));
  const withPckCa = (isCa: boolean, rootName: string): QuoteCollateral => {
    const ca = { commonName: 'Development TDX PCK Platform CA', key: pki.keys.pckCa, serial: 2, isCa, extensions: [] };
    const der = developmentCertificate(ca, { commonName: rootName, key: pki.keys.root });
    return { ...good, pckCrlIssuerChain: certificatePem(der) };
  };

  it.each<[string, string, QuoteCollateral]>([
    ['a forged TCB info', 'TCB_INFO_SIGNATURE_INVALID', forged(good)],
    ['a forged QE identity', 'QE_IDENTITY_SIGNATURE_INVALID', { ...good, qeIdentitySignature: good.tcbInfoSignature }],
    ['a forged root list', 'CRL_SIGNATURE_INVALID', { ...good, rootCaCrl: lastByteChanged(good.rootCaCrl) }],
    ['a forged PCK list', 'CRL_SIGNATURE_INVALID', { ...good, pckCrl: lastByteChanged(good.pckCrl) }],
    ['a PCK list that is no list', 'CRL_MALFORMED', { ...good, pckCrl: good.pckCrl.subarray(0, 40) }],
    ['the root list as the PCK list', 'CRL_NOT_FOUND', { ...good, pckCrl: good.rootCaCrl }],
    ['no issuer of the PCK list', 'PCK_CHAIN_TOO_SHORT', { ...good, pckCrlIssuerChain: '' }],
    ['the QE identity of SGX', 'QE_IDENTITY_NOT_FOR_TEE', { ...good, qeIdentity, qeIdentitySignature }],
    ['an issuer of the PCK list that is no CA', 'CRL_SIGNER_NOT_ALLOWED', withPckCa(false, 'Development TDX Root CA')],
    ['an issuer of the PCK list under another root', 'ISSUER_UNKNOWN', withPckCa(true, 'Another Root CA')],
    [
      'the TCB signer as the issuer of the PCK list',
      'CRL_NOT_FOUND',
      { ...good, pckCrlIssuerChain: good.tcbInfoIssuerChain },
    ],
    ['an expired TCB info', 'TCB_INFO_EXPIRED', signedCollateral(NOW - 31 * DAY)],
    ['a TCB info of tomorrow', 'TCB_INFO_NOT_YET_VALID', signedCollateral(NOW + 2 * DAY)],
    ['a revoked signer', 'CERTIFICATE_REVOKED', signedCollateral(NOW, {}, 'tcb-signer')],
    ['another FMSPC', 'FMSPC_MISMATCH', signedCollateral(NOW, { fmspc: '00906ED50000' })],
    ['TCB info of SGX', 'TCB_INFO_NOT_FOR_TEE', signedCollateral(NOW, { id: 'SGX' })],
  ])('refuses %s', (_name, code, collateral) => {
    expect(refusal(good)).toBe('accepted');
    expect(refusal(collateral)).toBe(code);
  });

  it('refuses the list of another CA than the one wanted, and any other root', () => {
    expect(refusal(good, { ...WANTED, ca: 'processor' })).toBe('CRL_NOT_FOUND');
    expect(refusal(good, WANTED, { ...options, root: vendorRoots().tdx })).not.toBe('accepted');
  });

  it('accepts a list that names the PCK CA: quotes must learn of it', () => {
    expect(refusal(signedCollateral(NOW, {}, 'pck-ca'))).toBe('accepted');
  });
});

describe('isOlder', () => {
  const accepted = (collateral: QuoteCollateral) => acceptCollateral(collateral, WANTED, options);
  it('tells by the dates and by the TCB recovery', () => {
    const [now, before] = [accepted(signedCollateral()), accepted(signedCollateral(NOW - DAY))];
    expect([isOlder(before, now, NOW), isOlder(now, before, NOW), isOlder(now, now, NOW)]).toEqual([
      true,
      false,
      false,
    ]);
    const recovered = accepted(signedCollateral(NOW, { tcbEvaluationDataNumber: 2 }));
    expect([isOlder(now, recovered, NOW), isOlder(recovered, now, NOW)]).toEqual([true, false]);
  });
});
