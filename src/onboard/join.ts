import type { KmsConfig } from '../kms/config/kms-config.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { Onboarding } from './onboarding.ts';
import { SYSTEM_TIMING, type Timing } from '../lib/async/timing.ts';
import { type CredentialFiles, joinCredentials } from '../kms/roots/join-credentials.ts';
import { backoff } from '../lib/async/backoff.ts';
import type { Log } from '../lib/log/log.ts';

/** Milliseconds between two rounds through `core.join`. */
const PAUSE = { first: 2_000, most: 60_000 };

export interface JoinAnyKmsOptions {
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly timing?: Timing;
}

/**
 * Tries the KMSs of `core.join` in turn until this one has keys, whoever brought them, or `signal` aborts. Never
 * rejects.
 */
export async function joinAnyKms(
  onboarding: Pick<Onboarding, 'join' | 'made'>,
  { join, onboard, ...files }: Pick<KmsConfig, 'join' | 'onboard'> & CredentialFiles,
  { log, signal, timing = SYSTEM_TIMING }: JoinAnyKmsOptions,
): Promise<void> {
  const isDone = (): boolean => onboarding.made !== null || signal.aborted;
  for (let round = 1; !isDone(); round++) {
    for (const sourceUrl of join) {
      if (isDone()) return;
      log.info({ sourceUrl }, `joining ${sourceUrl}`);
      const request = { sourceUrl, domain: onboard.autoBootstrapDomain, expectedRoot: new Uint8Array(), signal };
      const attempt = async (): Promise<unknown> => onboarding.join({ ...request, ...joinCredentials(files) });
      await attempt().catch((error: unknown) => {
        if (!isDone()) log.warn({ sourceUrl }, `cannot join ${sourceUrl}: ${messageChain(error)}`);
      });
    }
    if (isDone()) return;
    const pause = backoff(round, PAUSE, timing.random);
    log.info({}, `no KMS of core.join gave its keys; next attempt in ${Math.ceil(pause / 1000)} s`);
    await timing.sleep(pause, signal).catch(() => undefined);
  }
}
