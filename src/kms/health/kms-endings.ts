import type { CollateralGetter } from '../../attestation/collateral.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import type { Ending, EndingKind } from '../../lib/x509/ending.ts';
import type { KmsConfig } from '../config/kms-config.ts';
import { MachineCertificates } from './machine-certificates.ts';
import { lastPins, policyServers } from './policy-servers.ts';
import { ServerWatch } from './server-watch.ts';

const TICK_MS = 5_000;

interface Sources {
  readonly collateral: CollateralGetter;
  endings(): readonly Ending[];
  refreshLists(): Promise<void>;
}

/** What vendors publish, as far as a release of this KMS can depend on it. */
export function watchedCollateral({ sevSnpKeyRelease, attestation }: KmsConfig): ReadonlySet<EndingKind> {
  const kinds = new Set<EndingKind>(['intel-collateral', 'google-list', 'google-ca']);
  if (sevSnpKeyRelease) kinds.add('amd-certificate');
  if (sevSnpKeyRelease && !attestation.insecureSkipAmdRevocation) kinds.add('amd-list');
  return kinds;
}

/** @param shown PEM of the certificates that the KMS has made for itself, by name */
export function ownEndings(shown: ReadonlyMap<string, string>): readonly Ending[] {
  return [...shown].map(([of, pem]) => ({ kind: 'kms-certificate', of, end: certificateEnd(pem), lifetime: Infinity }));
}

/** The ends of all that others have issued and that a KMS depends on. No call waits for the network. */
export class KmsEndings {
  readonly machines: MachineCertificates;
  /** When the last pinned CA of each server ends. */
  readonly pins: readonly Ending[];
  readonly #sources: Sources;
  readonly #watches: readonly ServerWatch[];
  #timer: NodeJS.Timeout | undefined;

  /** @param clock unix seconds */
  constructor({ authApi }: KmsConfig, sources: Sources, clock: () => number) {
    this.machines = new MachineCertificates(sources.collateral, clock);
    this.pins = lastPins(authApi);
    this.#sources = sources;
    this.#watches = policyServers(authApi).map((server) => new ServerWatch(server, clock));
  }

  /** Keeps the ends up to date until `close`. */
  start(): void {
    this.#timer ??= setInterval(() => this.#lookIfDue(), TICK_MS).unref();
    this.#lookIfDue();
  }

  ofVendors(): readonly Ending[] {
    this.#lookIfDue();
    return [...this.#sources.endings(), ...this.machines.endings()];
  }

  ofServers(): readonly Ending[] {
    this.#lookIfDue();
    return this.#watches.flatMap(({ endings }) => endings);
  }

  close(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    for (const watch of this.#watches) watch.close();
  }

  #lookIfDue(): void {
    if (this.#timer === undefined) return;
    void this.#sources.refreshLists();
    for (const watch of this.#watches) watch.lookIfDue();
  }
}
