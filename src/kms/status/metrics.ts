import { PLATFORM_NAMES } from '../../attestation/tee-variant.ts';
import { Counter } from '../../lib/metrics/counter.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { RELEASING_METHODS } from '../release/release-log.ts';

const PLATFORMS = Object.keys(PLATFORM_NAMES);

/** The labels that upstream dstack gives to each release. */
const OPERATIONS = new Map<string, { listener: string; operation: string }>([
  ...Object.entries(RELEASING_METHODS).map(
    ([method, operation]) => [`dstack.kms.v1.KMS/${method}`, { listener: 'rpc', operation }] as const,
  ),
  ['dstack.kms.v1.Admin/GetKmsKey', { listener: 'admin', operation: RELEASING_METHODS.GetKmsKey }],
]);

/** Counts calls that release keys or certificates, and how many were refused (notes/kms.md section 19). */
export class KmsMetrics {
  readonly #requests = new Counter(
    'dstack_kms_attestation_requests_total',
    'Total number of KMS attestation requests.',
  );
  readonly #failures = new Counter(
    'dstack_kms_attestation_failures_total',
    'Total number of failed KMS attestation requests.',
  );
  readonly #releases = new Counter<{ method: string; platform: string }>(
    'dstack_kms_releases_total',
    'Keys and certificates released, by method and platform. GetKmsKey releases the root keys.',
    // Alerts on the first release of root keys need the 0 before it.
    PLATFORMS.map((platform) => ({ method: 'GetKmsKey', platform })),
  );
  readonly #operations = new Counter<{ listener: string; operation: string }>(
    'dstack_kms_key_releases_total',
    'Keys and certificates released, by listener and operation.',
    [...OPERATIONS.values()],
  );
  readonly #refusals = new Counter<{ reason: string; platform: string }>(
    'dstack_kms_refusals_total',
    'Requests for keys and certificates that were refused or failed, by reason and platform ("" without verified evidence).',
    [],
  );

  /**
   * Counts one finished call.
   * @param platform null without verified evidence
   * @param refusal code of the reason, one of a closed set; null on success
   */
  count(
    { procedure, platform }: { readonly procedure: string; readonly platform: string | null },
    refusal: string | null,
  ): void {
    this.#requests.add();
    const operation = OPERATIONS.get(procedure);
    if (refusal === null && operation !== undefined) this.#operations.add(operation);
    if (refusal === null) this.#releases.add({ method: procedure.replace(/^.*\//, ''), platform: platform ?? '' });
    else {
      this.#failures.add();
      this.#refusals.add({ reason: refusal, platform: platform ?? '' });
    }
  }

  metrics(): readonly Metric[] {
    return [this.#requests, this.#failures, this.#releases, this.#refusals, this.#operations];
  }
}
