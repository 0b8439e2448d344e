import { TLSSocket } from 'node:tls';
import { appraise } from '../attestation/appraisal/appraise.ts';
import type { AppraisalPolicy } from '../attestation/appraisal/policy.ts';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { assertOfCertificate, verifySessionEvidence } from '../attestation/ra-tls/session.ts';
import { encodeAttestation } from '../attestation/wire/decode.ts';
import { stripForCertificate } from '../attestation/wire/strip.ts';
import { SESSION_EXPORTER, sessionReportData } from '../lib/crypto/session-report-data.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { KmsMethod, RequestOf, ResponseOf } from './messages.ts';
import { AppraisalError } from '../lib/errors/appraisal-error.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';
import { parseCertificate } from '../lib/x509/certificate.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';

const NONCE_BYTES = 32;

export interface KmsSessionOptions {
  readonly evidence: Pick<EvidenceSource, 'attest'>;
  readonly verifier: AttestationVerifier;
  readonly appraisal: AppraisalPolicy;
  readonly random: (length: number) => Uint8Array;
}

/** A verified connection to a KMS. */
export interface KmsSession {
  readonly socket: TLSSocket;
  /** Verified evidence from the KMS's certificate; null when there is none and none is needed. */
  readonly server: VerifiedAttestation | null;
  /** SubjectPublicKeyInfo (DER) of our certificate on the connection; null without one. */
  readonly clientSpki: Uint8Array | null;
  /** A call on this connection that leaves it open. */
  readonly call: <Name extends KmsMethod>(method: Name, body: RequestOf<Name>) => Promise<ResponseOf<Name>>;
  /** The same before the KMS has proved the session. */
  readonly callUnproved: KmsSession['call'];
  readonly signal: AbortSignal;
}

/**
 * Verifies that the KMS itself is at the other end of this connection, then proves the same to the KMS. Evidence alone
 * could have been relayed from another connection, and a TLS key could have left its TEE.
 * @throws KmsClientError KMS_NOT_TRUSTED when the proof of the KMS does not verify, KMS_REFUSED when the KMS refuses
 *   ours; EvidenceSourceError; as `requireExporter`
 */
export async function bindKmsSession(session: KmsSession, options: KmsSessionOptions): Promise<void> {
  requireExporter();
  await checkKmsSession(session, options);
  if (session.clientSpki !== null) await proveOurselves(session, session.clientSpki, options.evidence);
}

async function checkKmsSession(
  session: KmsSession,
  { verifier, appraisal, random }: Omit<KmsSessionOptions, 'evidence'>,
): Promise<void> {
  const nonce = random(NONCE_BYTES);
  const response = await session.callUnproved('GetSessionEvidence', { nonce: hex(nonce) });
  try {
    const { raw } = session.socket.getPeerCertificate(false);
    const binding = { exporter: exporterOf(session.socket), spki: parseCertificate(Uint8Array.from(raw)).spki, nonce };
    const verified = await verifySessionEvidence(response.hex('attestation', null), binding, verifier, null);
    appraise(verified, appraisal);
    if (session.server !== null) await assertOfCertificate(verified, session.server, verifier);
  } catch (cause) {
    if (!(cause instanceof VerificationError || cause instanceof AppraisalError)) throw cause;
    throw new KmsClientError('KMS_NOT_TRUSTED', 'the KMS is not at the other end of the connection', { cause });
  }
}

/** Proves only the client. False if the KMS does not take the proof, as upstream's does not, or this machine makes none. */
export async function tryToBind(...proof: Parameters<typeof proveOurselves>): Promise<boolean> {
  if (!hasExporter()) return false;
  try {
    await proveOurselves(...proof);
    return true;
  } catch (error) {
    if (error instanceof KmsClientError ? error.code !== 'KMS_UNREACHABLE' : error instanceof EvidenceSourceError)
      return false;
    throw error;
  }
}

async function proveOurselves(
  session: Pick<KmsSession, 'socket' | 'call' | 'signal'>,
  spki: Uint8Array,
  evidence: KmsSessionOptions['evidence'],
): Promise<void> {
  const nonce = (await session.call('GetSessionChallenge', {})).hex('nonce', NONCE_BYTES);
  const attestation = await evidence.attest(sessionReportData({ exporter: exporterOf(session.socket), spki, nonce }), {
    signal: session.signal,
  });
  await session.call('BindSession', { attestation: hex(encodeAttestation(stripForCertificate(attestation))) });
}

/** Deno's node:tls has none. */
const hasExporter = (): boolean => typeof TLSSocket.prototype.exportKeyingMaterial === 'function';

/** @throws ConfigError CONFIG_INVALID on a runtime that cannot bind a session */
export function requireExporter(): void {
  if (hasExporter()) return;
  throw new ConfigError(
    'CONFIG_INVALID',
    'session binding needs exportKeyingMaterial of node:tls, which this runtime lacks: run the program with Node.js',
  );
}

function exporterOf(socket: TLSSocket): Uint8Array {
  return Uint8Array.from(socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0)));
}
