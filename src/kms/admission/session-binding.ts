import { appraise } from '../../attestation/appraisal/appraise.ts';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import type { EvidenceOptions } from '../../attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { assertOfCertificate, verifySessionEvidence } from '../../attestation/ra-tls/session.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import type { TlsSession } from '../../http/caller/tls-session.ts';
import { SESSION_EXPORTER, sessionReportData } from '../../lib/crypto/session-report-data.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { sessionNotBound } from '../../lib/errors/appraisal-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import type { OwnEvidence } from '../self/own-evidence.ts';
import type { AppAuthorizer } from '../authorization/app-authorizer.ts';
import { againstSnpMinimum } from '../authorization/snp-minimum.ts';

const CHALLENGE_BYTES = 32;
/** Seconds in which a challenge must be answered; a quote takes one, more when the device is busy. */
const CHALLENGE_SECONDS = 60;
/** Answers verified on one connection: each costs the verification of a quote. */
const MAX_ANSWERS = 16;

export interface SessionBindingOptions {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly appraisal: AppraisalPolicy;
  readonly authorizer: Pick<AppAuthorizer, 'sevSnpTcbRequirements'>;
  /** True when keys are released on bound connections only. */
  readonly required: boolean;
  /** Seconds a connection stays bound. */
  readonly maxAgeSeconds: number;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly random: (length: number) => Uint8Array;
}

/** State of one connection, with at most one open challenge. */
interface State {
  challenge: { readonly nonce: Uint8Array; readonly at: number } | null;
  /** Start of the binding (unix seconds), and the evidence that was made for it. */
  bound: { readonly at: number; readonly machine: VerifiedAttestation } | null;
  answers: number;
}

/**
 * Binds evidence to the TLS connection it is sent on, in both directions, so that evidence of another machine cannot be
 * relayed: neither by a machine in the middle, nor by the holder of a TLS key that left its TEE.
 */
export class SessionBindings {
  readonly #options: SessionBindingOptions;
  /** Ends with the connection. */
  readonly #states = new WeakMap<TlsSession, State>();

  constructor(options: SessionBindingOptions) {
    this.#options = options;
  }

  /**
   * Fresh evidence of this KMS for the connection: versioned attestation, stripped.
   * @param nonce 16 to 64 bytes chosen by the client
   * @throws ServiceError INVALID_ARGUMENT (nonce, no TLS), EvidenceSourceError
   */
  async evidence(session: TlsSession | null, nonce: Uint8Array, options: EvidenceOptions): Promise<Uint8Array> {
    const at = known(session);
    const reportData = sessionReportData({ spki: ownSpki(at), exporter: exporterOf(at), nonce });
    return encodeAttestation(stripForCertificate(await this.#options.evidence.attest(reportData, options)));
  }

  /**
   * A nonce (32 bytes) for the client's evidence; replaces the previous one.
   * @throws ServiceError INVALID_ARGUMENT without TLS
   */
  challenge(session: TlsSession | null): Uint8Array {
    const nonce = this.#options.random(CHALLENGE_BYTES);
    this.#stateOf(known(session)).challenge = { nonce, at: this.#options.clock() };
    return nonce;
  }

  /**
   * Verifies the client's evidence over the challenge and binds the connection. The challenge is used up in any case.
   * @param caller verified evidence from the certificate of the connection
   * @param evidence versioned attestation; `sender` as in `SentEvidence`
   * @returns seconds the connection stays bound
   * @throws AppraisalError SESSION_NOT_BOUND (no challenge, or too late), SESSION_OTHER_MACHINE, and of the appraisal;
   *   VerificationError; ServiceError RESOURCE_EXHAUSTED after too many attempts
   */
  async bind(
    session: TlsSession | null,
    caller: VerifiedAttestation,
    { attestation, sender }: { readonly attestation: Uint8Array; readonly sender: string },
  ): Promise<number> {
    const { verifier, appraisal, authorizer, clock, maxAgeSeconds } = this.#options;
    const at = known(session);
    const state = this.#stateOf(at);
    const { challenge } = state;
    state.challenge = null;
    if (challenge === null || !isYoung(challenge.at, CHALLENGE_SECONDS, clock()))
      throw sessionNotBound('ask for a challenge, and answer it in time');
    if (++state.answers > MAX_ANSWERS)
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too much evidence on one connection');
    const binding = { exporter: exporterOf(at), spki: peerSpki(at), nonce: challenge.nonce };
    // Whoever has this KMS's TLS key could answer the challenge with the evidence that GetSessionEvidence gives anybody.
    if (equalBytes(binding.spki, ownSpki(at))) throw sessionNotBound('the client shows the TLS key of this KMS');
    const verified = await verifySessionEvidence(attestation, binding, verifier, sender);
    appraise(await againstSnpMinimum(verified, authorizer), appraisal);
    await assertOfCertificate(verified, caller, verifier);
    state.bound = { at: clock(), machine: verified };
    return maxAgeSeconds;
  }

  /**
   * The fresh evidence that this connection is bound to; null when it is not bound, or no longer.
   * @throws AppraisalError SESSION_NOT_BOUND instead of null when binding is required
   */
  boundMachine(session: TlsSession | null): VerifiedAttestation | null {
    const { required, maxAgeSeconds, clock } = this.#options;
    const bound = session === null ? null : (this.#states.get(session)?.bound ?? null);
    if (bound !== null && isYoung(bound.at, maxAgeSeconds, clock())) return bound.machine;
    if (required) throw sessionNotBound('this KMS releases keys on bound sessions only');
    return null;
  }

  #stateOf(session: TlsSession): State {
    const found = this.#states.get(session) ?? { challenge: null, bound: null, answers: 0 };
    this.#states.set(session, found);
    return found;
  }
}

function known(session: TlsSession | null): TlsSession {
  if (session === null) throw new ServiceError('INVALID_ARGUMENT', 'only a TLS connection can be bound');
  return session;
}

function exporterOf(session: TlsSession): Uint8Array {
  return session.exporter(SESSION_EXPORTER.label, SESSION_EXPORTER.length);
}

function ownSpki(session: TlsSession): Uint8Array {
  const certificate = session.ownCertificate();
  if (certificate === null) throw new ServiceError('INVALID_ARGUMENT', 'the connection has ended');
  return parseCertificate(certificate).spki;
}

function peerSpki({ peerCertificate }: TlsSession): Uint8Array {
  if (peerCertificate === null) throw new ServiceError('UNAUTHORIZED', 'No attestation provided');
  return parseCertificate(peerCertificate).spki;
}

/** False also when the clock was set back, because the age is then unknown. */
function isYoung(at: number, seconds: number, now: number): boolean {
  return now >= at && now - at < seconds;
}
