// A simulated TDX machine at one point of its boot, and the keys that it attests.
import { randomBytes } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../../src/attestation/wire/strip.ts';
import { makeProof, type ProofKey } from '../../../src/lib/crypto/key-proof.ts';
import { type P256Key, randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { issuerOf } from '../../../src/lib/x509/certificate-authority.ts';
import { signCsr } from '../../../src/lib/x509/csr.ts';
import type { CertificateIssuer } from '../../../src/lib/x509/issue.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRaClient, RA_CLIENT_NAME } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { bootEvents, type DevelopmentApp } from '../../../src/simulator/boot-events.ts';
import { machineOf, NOW, testApp } from '../development-kms.ts';

export const INSTANCE_ID = Buffer.alloc(20, 0x10);
export const appIdOf = (app: string): string => hex(testApp(app).appId);

/** The subjects of a guest's certificate for the gateway, of the gateway's own, and of any other. */
export type Subject = 'dstack-guest-agent' | 'dstack-gateway' | 'app.example';

/** A private key and the evidence for it: all that a caller of the KMS needs. */
export class Credential {
  readonly key: P256Key;
  readonly attestation: Uint8Array;
  readonly proofKey: ProofKey | undefined;
  #tls: { readonly cert: string; readonly context: SecureContext } | undefined;

  constructor(key: P256Key, attestation: Uint8Array, proofKey?: ProofKey) {
    this.proofKey = proofKey;
    this.key = key;
    this.attestation = attestation;
  }

  /** Its client certificate, made at the first call. Self-signed without an issuer. */
  tls(issuer = (): CertificateIssuer => issuerOf(RA_CLIENT_NAME, this.key)) {
    if (this.#tls !== undefined) return this.#tls;
    const { key, attestation, proofKey } = this;
    const validity = defaultValidity(NOW);
    const proof = proofKey && makeProof(proofKey, certificateReportData(key.spki), BigInt(validity.notAfter));
    const cert = certificatePem(issueRaClient({ spki: key.spki, attestation, validity, proof }, issuer()));
    return (this.#tls = { cert, context: createSecureContext({ cert, key: p256KeyToPem(key) }) });
  }

  withProof(proofKey: ProofKey): Credential {
    return new Credential(this.key, this.attestation, proofKey);
  }

  /** The request of SignCert. */
  request(subject: Subject) {
    const registers = subject === 'dstack-guest-agent';
    const names = { organization: null, subject, subjectAltNames: [], notBefore: null, notAfter: null };
    const usage = { serverAuth: !registers, clientAuth: true, withAttestation: false, withAppInfo: true };
    return { api_version: 2, ...signCsr(this.key, { ...names, ...usage }, this.attestation) };
  }
}

export class Machine {
  readonly app: string;
  readonly composeHash: string;
  readonly evidence: EvidenceSource;
  #credential: Promise<Credential> | undefined;

  /**
   * @param until the last event that it has measured
   * @param appEpoch missing for a flow that measures none
   */
  constructor(
    app: string,
    composeHash: string,
    keyProvider: DevelopmentApp['keyProvider'],
    until = 'system-ready',
    appEpoch?: number,
  ) {
    const version = { appId: testApp(app).appId, composeHash: Buffer.from(composeHash, 'hex') };
    const all = bootEvents({ ...version, instanceId: INSTANCE_ID, keyProvider, appEpoch, storageFs: 'zfs' }, 1);
    const events = keyProvider === null ? all : all.slice(0, all.findIndex(({ event }) => event === until) + 1);
    this.app = app;
    this.composeHash = composeHash;
    this.evidence = machineOf(version, { app: { events } });
  }

  async attest(spki: Uint8Array): Promise<Uint8Array> {
    return encodeAttestation(stripForCertificate(await this.evidence.attest(certificateReportData(spki))));
  }

  /** With a random key. It is made once, so that each replica verifies its evidence once. */
  credential(): Promise<Credential> {
    return (this.#credential ??= (async () => {
      const key = randomP256Key(randomBytes);
      return new Credential(key, await this.attest(key.spki));
    })());
  }
}
