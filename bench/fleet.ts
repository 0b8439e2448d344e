import { randomBytes } from 'node:crypto';
import type { Attestation } from '../src/attestation/evidence/attestation.ts';
import { encodeAttestation, wireFor } from '../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../src/attestation/wire/strip.ts';
import { osImageHashOf } from '../src/attestation/evidence/vm-config.ts';
import { systemRoot } from '../src/cli/dev/bootstrap.ts';
import { proofKeysUnder } from '../src/cli/dev/proof-keys.ts';
import type { Application, Workspace } from '../src/cli/dev/workspace.ts';
import { makeProof } from '../src/lib/crypto/key-proof.ts';
import { randomP256Key } from '../src/lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../src/lib/crypto/report-data.ts';
import { developmentCertificate } from '../src/simulator/development-certificate.ts';
import { createDevelopmentTdxPki, type DevelopmentTdxPki, pckExtension } from '../src/simulator/tdx/tdx-pki.ts';
import { seededKey } from '../src/simulator/seeded-keys.ts';
import { firstEvents } from '../src/simulator/tdx/tdx-platform.ts';
import { createDevelopmentQuoter } from '../src/simulator/tdx/tdx-quote.ts';
import { DevelopmentTrustDomain } from '../src/simulator/tdx/trust-domain.ts';
import { loadCertificateAuthority } from '../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../src/lib/x509/pem.ts';
import { issueRaClient } from '../src/lib/x509/profiles.ts';
import { defaultValidity } from '../src/lib/x509/validity.ts';

/** PEM. */
export interface Pair {
  readonly cert: string;
  readonly key: string;
}

/** Makes the evidence of a machine that has booted. */
export interface Attester {
  (reportData: Uint8Array): Attestation;
  /** The proof that such evidence needs. */
  readonly prove: (reportData: Uint8Array) => Uint8Array;
}

/** RA-TLS identities of new machines. */
export function fleet(workspace: Workspace, listed: Application, count: number, tempCa: Pair): Pair[] {
  return attesters(workspace, listed, count).map(certifier(tempCa));
}

/** Gives a machine an RA-TLS identity. */
export function certifier(tempCa: Pair): (attest: Attester) => Pair & { readonly spki: Uint8Array } {
  const issuer = loadCertificateAuthority(tempCa.cert, p256KeyFromPem(tempCa.key));
  return (attest) => {
    const key = randomP256Key(randomBytes);
    const reportData = certificateReportData(key.spki);
    const attestation = encodeAttestation(stripForCertificate(attest(reportData)));
    const certificate = issueRaClient(
      { spki: key.spki, attestation, validity: defaultValidity(Date.now() / 1000), proof: attest.prove(reportData) },
      issuer,
    );
    return { cert: certificatePem(certificate), key: p256KeyToPem(key), spki: key.spki };
  };
}

/**
 * New machines that make evidence. Each is a platform of its own, with its own provisioning id, PCK
 * certificate, attestation key and evidence. As in a real fleet, they share the root, the collateral and the
 * application.
 */
export function attesters(workspace: Workspace, listed: Application, count: number): Attester[] {
  const newAttester = attesterFactory(workspace);
  return Array.from({ length: count }, () => newAttester(listed));
}

/** Makes such machines one at a time, for any application. */
export function attesterFactory(workspace: Workspace): (listed: Application) => Attester {
  const pki = createDevelopmentTdxPki(workspace.seed);
  const imageHash = osImageHashOf(workspace.vmConfig, { unwrap: false });
  const proofKeyOf = proofKeysUnder(systemRoot(workspace), workspace.directory);
  const end = BigInt(defaultValidity(Date.now() / 1000).notAfter);
  let made = 0;
  return (listed) => {
    const app = {
      appId: Buffer.from(listed.appId, 'hex'),
      composeHash: Buffer.from(listed.composeHash, 'hex'),
      keyProvider: { name: 'kms' as const, id: '' },
      storageFs: '',
    };
    const domain = machine(pki, made++, imageHash);
    for (const event of firstEvents({ app: { ...app, instanceId: randomBytes(20) } })) domain.extend(event);
    const { runtimeEvents } = domain;
    const attest = (reportData: Uint8Array): Attestation => ({
      wire: wireFor(runtimeEvents),
      platform: { kind: 'tdx', ...domain.quoted(reportData) },
      stack: { kind: 'dstack', reportData, runtimeEvents, config: workspace.vmConfig, reportDataPayload: null },
    });
    const proofKey = proofKeyOf(listed.appId);
    return Object.assign(attest, { prove: (reportData: Uint8Array) => makeProof(proofKey, reportData, end) });
  };
}

/**
 * A trust domain on a platform of its own: provisioning id, PCK certificate and attestation key are new, the CA is
 * shared.
 */
export function machine(pki: DevelopmentTdxPki, at: number, imageHash: Uint8Array): DevelopmentTrustDomain {
  const seed = randomBytes(32);
  return new DevelopmentTrustDomain(createDevelopmentQuoter(seed, platformOf(pki, seed, at)), { imageHash });
}

/** Another machine under the same CA. */
export function platformOf(pki: DevelopmentTdxPki, seed: Uint8Array, at: number): DevelopmentTdxPki {
  const pck = seededKey(seed, 'p256', 'tdx-pck');
  const ppid = randomBytes(16);
  const subject = {
    commonName: 'Development TDX PCK Certificate',
    key: pck,
    serial: 5 + (at % 250),
    isCa: false,
    extensions: [pckExtension(ppid)],
  };
  const certificate = developmentCertificate(subject, {
    commonName: 'Development TDX PCK Platform CA',
    key: pki.keys.pckCa,
  });
  return { ...pki, ppid, pckChainPem: certificatePem(certificate) + pki.pckCaChainPem, keys: { ...pki.keys, pck } };
}
