import { setTimeout as sleep } from 'node:timers/promises';
import { backoff } from '../lib/async/backoff.ts';
import { isError, messageChain } from '../lib/errors/base.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { firstToDeliver } from './first-to-deliver.ts';
import { inLookupOrder, type KmsLookup } from './lookup-order.ts';

/**
 * The refusal that every KMS would give. All others may be of one KMS alone: each has a policy, images and collateral of
 * its own, which may be older than those of the next.
 */
const FINAL = 'INVALID_ARGUMENT';

/**
 * A URL may be a load balancer, where each new connection may reach another replica. With one of three failing and a
 * random choice, ten attempts all fail once in 59,000 calls.
 */
const ROUNDS = 10;
/**
 * Rounds from then until the next response, so that retries do not multiply the load during an outage of all replicas.
 */
const ROUNDS_IN_OUTAGE = 2;
const PAUSE = { first: 10, most: 100 };
/** Milliseconds after which no further round begins. */
const RETRY_MS = 12_000;

interface Failure {
  readonly url: string;
  readonly error: KmsClientError;
}

export interface KmsReplica<Client> {
  readonly url: string;
  readonly client: Client;
}

/**
 * KMSs with the same root keys. The one that answered last is asked first, so that one that is away delays few calls.
 */
export class KmsReplicas<Client> {
  readonly #replicas: readonly KmsReplica<Client>[];
  readonly #onFailure: (url: string, error: KmsClientError) => void;
  readonly #lookUp: KmsLookup | null;
  #first = 0;
  #rounds = ROUNDS;

  /**
   * @param replicas in the order in which they are asked; at least one
   * @param onFailure called once per call for each that gives no response
   * @param lookUp lets the others go ahead of one whose name is slow to resolve
   */
  constructor(
    replicas: readonly KmsReplica<Client>[],
    onFailure: (url: string, error: KmsClientError) => void = () => undefined,
    lookUp: KmsLookup | null = null,
  ) {
    this.#replicas = replicas;
    this.#onFailure = onFailure;
    this.#lookUp = lookUp;
  }

  /**
   * The response of the first KMS that can give one. All are asked again while all fail in a way that may be transient.
   * @param signal ends the retries
   * @throws as `call`; KmsClientError KMS_UNREACHABLE when several were asked and none answered
   */
  async ask<T>(call: (client: Client, url: string) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const until = performance.now() + RETRY_MS;
    const rounds = this.#rounds;
    for (let round = 1; ; round++) {
      const failures: Failure[] = [];
      const from = this.#first;
      const replicas = [...this.#replicas.slice(from), ...this.#replicas.slice(0, from)];
      let asked = 0;
      const delivered = await firstToDeliver(inLookupOrder(replicas, this.#lookUp), async ({ kms, unresolved }) => {
        // A call after the caller has left would only blame a KMS that had no time.
        if (asked > 0 && signal?.aborted === true) return null;
        asked++;
        try {
          if (unresolved !== null) throw unresolved;
          return { kms, response: await call(kms.client, kms.url) };
        } catch (error) {
          if (!(error instanceof KmsClientError) || error.kmsCode === FINAL) throw error;
          failures.push({ url: kms.url, error });
          if (round === 1) this.#onFailure(kms.url, error);
          return null;
        }
      });
      if (delivered !== null) {
        this.#first = this.#replicas.indexOf(delivered.kms);
        this.#rounds = ROUNDS;
        return delivered.response;
      }
      // Callers with little time would otherwise never get past a silent KMS.
      if (this.#first === from) this.#first = (from + asked) % replicas.length;
      if (signal?.aborted === true || !failures.every(({ error }) => isTransient(error))) throw summary(failures);
      if (round >= rounds || performance.now() >= until) {
        this.#rounds = ROUNDS_IN_OUTAGE;
        throw summary(failures);
      }
      await sleep(backoff(round, PAUSE, Math.random));
    }
  }
}

function isTransient(error: KmsClientError): boolean {
  // A KMS that has used up the caller's time limit gets no second one.
  for (let at = error.cause; isError(at); at = at.cause) if (at.name === 'TimeoutError') return false;
  return error.code === 'KMS_UNREACHABLE' || error.kmsCode === 'INTERNAL_ERROR' || error.kmsCode === 'NOT_READY';
}

/**
 * A decision says more than a failure to decide, and that more than silence. A KMS that lacks a feature speaks only for
 * itself: during an upgrade, those that are away may have it.
 */
export function clearestRefusal(errors: readonly KmsClientError[]): KmsClientError | undefined {
  const capable = errors.filter(({ kmsCode }) => kmsCode !== 'NOT_FOUND');
  const refusals = (capable.length > 0 ? capable : errors).filter(({ code }) => code === 'KMS_REFUSED');
  return refusals.find((each) => !isTransient(each)) ?? refusals[0];
}

function summary(failures: readonly Failure[]): KmsClientError {
  const errors = failures.map(({ error }) => error);
  const best = errors.length === 1 ? errors[0] : clearestRefusal(errors);
  const reasons = failures.map(({ url, error }) => `${url}: ${messageChain(error)}`);
  return best ?? new KmsClientError('KMS_UNREACHABLE', `no KMS answered: ${reasons.join('; ')}`);
}
