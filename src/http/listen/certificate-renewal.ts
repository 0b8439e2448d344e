import { teeVariantOf } from '../../attestation/evidence/attestation.ts';
import { decodeSentEvidence, evidenceInCertificate } from '../../attestation/ra-tls/sent-evidence.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { TlsListener } from './tls.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.ts';
import type { Log } from '../../lib/log/log.ts';
import type { TlsIdentity } from '../caller/tls-session.ts';

/**
 * Seconds after which a certificate gets new evidence. Verifiers accept an AWS Nitro document for an hour; other
 * evidence does not expire.
 */
const RENEW_AFTER_SECONDS = { nitro: 30 * 60, others: 86_400 };
/** Seconds between two attempts while renewal fails. */
const RETRY_SECONDS = 60;
/** Milliseconds between checks of the clock, which may jump: a machine can be suspended for days. */
const TICK_MS = 1_000;
/** Certificates in the chain of a listener: the leaf, then application CA and root, or the links of a KMS. */
const MAX_CHAIN = 1 + MAX_ROOT_LINKS;

/** A listener whose certificate is looked after. */
export type ServingListener = Omit<TlsListener, 'replaceIdentity'>;

export interface CertificateRenewalOptions {
  /** Makes a new certificate, with fresh evidence. */
  readonly makeIdentity: () => Promise<TlsIdentity>;
  /** Unix seconds. */
  readonly clock: () => number;
  /** Number of Intel's last TCB recovery known here: newer evidence may show a better TCB status. */
  readonly recovery: () => number;
  readonly log: Log;
}

/**
 * Renews the certificate of a listener while it serves. If renewal fails, the old one stays in use. A listener may begin
 * without one: then the first is made when a client wants it.
 */
export class CertificateRenewal {
  readonly #listener: TlsListener;
  readonly #options: CertificateRenewalOptions;
  readonly #timer: NodeJS.Timeout;
  #renewing: Promise<void> | null = null;
  #hasCertificate: boolean;
  #decidedAt = 0;
  #dueAt = 0;
  #recovery = 0;

  /** @param cert PEM of the certificate the listener presents now, just made; null for none */
  constructor(listener: TlsListener, cert: string | null, options: CertificateRenewalOptions) {
    this.#listener = listener;
    this.#options = options;
    this.#hasCertificate = cert !== null;
    this.#decide(cert === null ? 0 : renewAfter(cert));
    this.#timer = setInterval(() => {
      if (this.#hasCertificate && this.#isDue()) void this.#renew();
    }, TICK_MS).unref();
  }

  /** Makes the first certificate. Resolves when there is one, or when it cannot be had now. */
  async ready(): Promise<void> {
    if (!this.#hasCertificate && (this.#renewing !== null || this.#isDue())) await this.#renew();
  }

  /** The listener; stopping it also ends the renewal. */
  get listener(): ServingListener {
    const { address, stop, sendClientsAway } = this.#listener;
    return {
      address,
      sendClientsAway,
      stop: (graceMs) => {
        clearInterval(this.#timer);
        return stop(graceMs);
      },
    };
  }

  /** Schedules the next renewal in `seconds`, or earlier after a newer TCB recovery. */
  #decide(seconds: number): void {
    this.#decidedAt = this.#options.clock();
    this.#dueAt = this.#decidedAt + seconds;
    this.#recovery = this.#options.recovery();
  }

  #isDue(): boolean {
    const now = this.#options.clock();
    // `decidedAt` in the future means that the clock was set back: renew now instead of waiting for it.
    return now >= this.#dueAt || now < this.#decidedAt || this.#options.recovery() > this.#recovery;
  }

  /** Callers at the same time share one renewal. Never rejects. */
  #renew(): Promise<void> {
    this.#renewing ??= this.#replace();
    return this.#renewing;
  }

  async #replace(): Promise<void> {
    try {
      const identity = await this.#options.makeIdentity();
      this.#listener.replaceIdentity(identity);
      this.#hasCertificate = true;
      this.#decide(renewAfter(identity.cert));
    } catch (error) {
      this.#decide(RETRY_SECONDS);
      this.#options.log.warn(
        { error: messageChain(error) },
        this.#hasCertificate
          ? 'the TLS certificate could not be renewed; the old one is shown on'
          : 'there is no TLS certificate yet: HTTPS is not served',
      );
    } finally {
      this.#renewing = null;
    }
  }
}

/**
 * Expiry of certificates, for `/metrics`.
 * @param shown PEM by the name of each
 */
export function certificateEnds(shown: ReadonlyMap<string, string>, endOf = certificateEnd): Metric {
  const samples = [...shown].map(([certificate, pem]) => ({ labels: { certificate }, value: endOf(pem) }));
  return {
    name: 'dstack_certificate_end_timestamp_seconds',
    help: 'When each certificate in use ends, unix time.',
    type: 'gauge',
    samples,
  };
}

/** Seconds until renewal; depends on the kind of evidence in the leaf. */
function renewAfter(cert: string): number {
  const [leaf] = parsePemChain(cert, MAX_CHAIN);
  const evidence = leaf === undefined ? null : evidenceInCertificate(leaf, null);
  const variant = evidence === null ? null : teeVariantOf(decodeSentEvidence(evidence).platform);
  const isNitro = variant === 'dstack-nitro-enclave' || variant === 'dstack-aws-nitro-tpm';
  return isNitro ? RENEW_AFTER_SECONDS.nitro : RENEW_AFTER_SECONDS.others;
}
