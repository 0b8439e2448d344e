import { describe, expect, it } from 'vitest';
import type { P256Key } from '../../../../src/lib/crypto/p256.ts';
import { children, expectTag, readDer } from '../../../../src/lib/encoding/der.ts';
import { contextConstructed, sequence } from '../../../../src/lib/encoding/der-write.ts';
import { loadCertificateAuthority } from '../../../../src/lib/x509/certificate-authority.ts';
import { parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import type { Certificate } from '../../../../src/lib/x509/certificate.ts';
import { decodeCsr } from '../../../../src/lib/x509/csr.ts';
import { readEvidence, readSpecialUsage } from '../../../../src/lib/x509/dstack-extensions.ts';
import { issueAppCa, issueAppLeaf, issueKmsRpc } from '../../../../src/lib/x509/profiles.ts';
import { hex, toHex } from '../../../support/bytes.ts';
import { captureText } from '../../../support/conformance.ts';
import { appCaKey } from '../../../support/x509/app-ca-key.ts';
import {
  certificateOf,
  directoryCertificate,
  directoryKey,
  directoryText,
  validityOf,
} from '../../../support/x509/recorded-kms.ts';
import { recordedSignCerts } from '../../../support/x509/recorded-sign-certs.ts';
import { readAppId, readAppInfo } from '../../../support/x509/app-extensions.ts';

/**
 * Checks that all bytes but the signature value and the authority key identifier, which upstream dstack omits, equal
 * the recorded ones, and that the signature is valid under `issuerKey`.
 */
function expectSame(der: Uint8Array, recorded: Certificate, issuerKey: P256Key): void {
  const issued = parseCertificate(der);
  const fields = children(readDer(issued.tbs));
  const [, ...others] = children(readDer(expectTag(fields.pop(), 0xa3).value));
  const extensions = contextConstructed(3, sequence(...others.map(({ raw }) => raw)));
  expect([...issued.extensions.keys()][0]).toBe('2.5.29.35');
  expect(toHex(sequence(...fields.map(({ raw }) => raw), extensions))).toBe(toHex(recorded.tbs));
  expect(toHex(issued.signatureAlgorithmRaw)).toBe(toHex(recorded.signatureAlgorithmRaw));
  expect(issuerKey.verify(issued.tbs, issued.signature)).toBe(true);
  expect(issuerKey.verify(recorded.tbs, recorded.signature)).toBe(true);
}

function evidenceOf(certificate: Certificate): Uint8Array | null {
  const evidence = readEvidence(certificate);
  return evidence?.kind === 'versioned' ? evidence.attestation : null;
}

describe('certificates on the keys of an existing KMS are the ones it wrote', () => {
  const rootKey = directoryKey('root-ca.key');

  it('RPC certificate, evidence included', () => {
    const recorded = certificateOf(captureText('kms/dir/rpc.crt'));
    const root = loadCertificateAuthority(directoryText('root-ca.crt'), rootKey);
    const attestation = evidenceOf(recorded);
    expect(attestation).toHaveLength(5104);
    const domain = directoryText('rpc-domain');
    expectSame(
      issueKmsRpc({ domain, spki: directoryKey('rpc.key').spki, attestation, validity: validityOf(recorded) }, root),
      recorded,
      rootKey,
    );
  });

  const answered = recordedSignCerts.flatMap(({ case: name, request, answer }) =>
    answer.certificate_chain === undefined ? [] : [{ name, request, chain: answer.certificate_chain }],
  );
  it('five chains were recorded', () => {
    expect(answered).toHaveLength(5);
  });

  it.each(answered)('$name', ({ request, chain }) => {
    const [leaf, appCa, root] = chain.map(certificateOf);
    if (leaf === undefined || appCa === undefined || root === undefined) throw new Error('a chain of three');
    expect(toHex(root.raw)).toBe(toHex(directoryCertificate('root-ca.crt').raw));

    const appId = readAppId(leaf);
    if (appId === null) throw new Error('an app id');
    const rootCa = loadCertificateAuthority(directoryText('root-ca.crt'), rootKey);
    const authority = issueAppCa(appCaKey(rootKey.scalar, appId), appId, validityOf(appCa), rootCa);
    expectSame(certificateOf(authority.certificatePem).raw, appCa, rootKey);
    expect(readSpecialUsage(appCa)).toBe('app:ca');

    const { spki, config } = decodeCsr(hex(request.csr), 2);
    const der = issueAppLeaf(
      {
        subject: { organization: config.organization, commonName: config.subject },
        spki,
        subjectAltNames: config.subjectAltNames,
        serverAuth: config.serverAuth,
        clientAuth: config.clientAuth,
        appId,
        appInfo: config.withAppInfo ? readAppInfo(leaf) : null,
        attestation: config.withAttestation ? evidenceOf(leaf) : null,
        validity: {
          notBefore: Number(config.notBefore ?? leaf.notBefore),
          notAfter: Number(config.notAfter ?? leaf.notAfter),
        },
      },
      authority,
    );
    expectSame(der, leaf, authority.key);
    expect(readSpecialUsage(leaf)).toBe('app:custom');
  });
});
