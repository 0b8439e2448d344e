import { availableParallelism } from 'node:os';
import { DEFAULT_AMD_KDS_URL, NO_CERTIFICATES } from '../../attestation/certificate-fetcher.ts';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import type {
  AttestationVerifier,
  AttestationVerifierOptions,
} from '../../attestation/evidence/attestation-verifier.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { FairLanes } from '../../lib/async/fair-lanes.ts';
import { isSent, type SentEvidence } from '../../attestation/ra-tls/sent-evidence.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { programPath } from '../../lib/files/program-path.ts';
import { ThreadResponder } from './thread-responder.ts';
import { type Job, VerificationThread } from './thread.ts';
import { TickQueue } from '../../lib/async/tick-queue.ts';

export interface ThreadLimits {
  readonly threads: number;
  /** Jobs a thread has at a time: while some wait for collateral, others are verified. */
  readonly jobsPerThread: number;
  /** Of these, jobs that do not wait for the main thread. */
  readonly workingPerThread: number;
  readonly queued: number;
  /** Milliseconds from the call to its response. */
  readonly deadlineMs: number;
}

/**
 * One core is left to everything else. Jobs that wait for collateral, perhaps of unknown platforms, must not keep
 * others out, so a thread takes many jobs. Only a few of them may be in progress, enough to keep it busy, because
 * garbage collection moves all that a thread holds. A minute is longer than several collateral services take to fail
 * one after the other.
 */
export const DEFAULT_THREAD_LIMITS: ThreadLimits = {
  threads: Math.min(Math.max(availableParallelism() - 1, 1), 4),
  jobsPerThread: 256,
  workingPerThread: 8,
  queued: 1024,
  deadlineMs: 60_000,
};

/**
 * A listener begins one handshake per tick, and a job takes two steps or more. With fewer steps per tick, the queue
 * would grow throughout a boot storm, while the threads had time to spare.
 */
const STEPS_PER_TICK = 4;

export interface ThreadedVerifier extends AttestationVerifier {
  /** Starts the first thread early, so that the first call need not wait for it. */
  start(): void;
  /** Ends the threads; calls in flight fail. */
  close(): Promise<void>;
}

/**
 * Verifies evidence on worker threads, so that the process goes on answering others. Each thread decodes and verifies,
 * with a cache of its own. On the main thread, a call costs no more than a verification there with everything cached.
 *
 * Its `verify` throws as `verifyAttestation`, and ServiceError RESOURCE_EXHAUSTED when too many calls wait,
 * DEADLINE_EXCEEDED, NOT_READY once closed, INTERNAL_ERROR when the thread ended during the call.
 * @param entry module the threads run
 */
export function createThreadedVerifier(
  options: AttestationVerifierOptions,
  limits: ThreadLimits = DEFAULT_THREAD_LIMITS,
  entry: string | URL = programPath(import.meta.url, 'worker.js'),
): ThreadedVerifier {
  return new VerificationPool(options, limits, entry);
}

class VerificationPool implements ThreadedVerifier {
  readonly #clock: () => number;
  readonly #limits: ThreadLimits;
  readonly #newThread: () => VerificationThread;
  /** One lane per sender, served in turn: a burst of one sender delays no other. */
  readonly #queue = new FairLanes<Job>();
  #threads: VerificationThread[] = [];
  readonly #turns = new TickQueue(STEPS_PER_TICK);
  #closed = false;

  constructor(options: AttestationVerifierOptions, limits: ThreadLimits, entry: string | URL) {
    const { roots, collateral, certificates = NO_CERTIFICATES, amdKdsUrl = DEFAULT_AMD_KDS_URL, clock } = options;
    this.#clock = clock;
    this.#limits = limits;
    const sources = { collateral, certificates };
    const shared = { responder: new ThreadResponder(sources), sources, turns: this.#turns, onIdle: this.#dispatch };
    this.#newThread = () => new VerificationThread(entry, { roots, amdKdsUrl }, shared);
  }

  async verify(evidence: Attestation | SentEvidence): Promise<VerifiedAttestation> {
    if (this.#closed) throw new ServiceError('NOT_READY', 'evidence is no longer verified: the service is stopping');
    return this.#onThread(evidence);
  }

  start(): void {
    if (!this.#closed && this.#threads.length === 0) this.#startThread();
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (let job = this.#queue.take(); job !== undefined; job = this.#queue.take())
      job.reject(new ServiceError('NOT_READY', 'evidence is no longer verified: the service is stopping'));
    await Promise.all(this.#threads.map((thread) => thread.end()));
  }

  #onThread(evidence: Attestation | SentEvidence): Promise<VerifiedAttestation> {
    const { queued, deadlineMs } = this.#limits;
    if (this.#queue.size >= queued)
      throw new ServiceError('RESOURCE_EXHAUSTED', 'too much evidence waits to be verified');
    let timer: NodeJS.Timeout | undefined;
    return new Promise<VerifiedAttestation>((resolve, reject) => {
      const job: Job = { evidence, now: this.#clock(), resolve, reject };
      timer = setTimeout(() => this.#expire(job), deadlineMs);
      this.#queue.add(laneOf(job), job);
      if (this.#queue.size === 1) this.#turns.add(this.#dispatch);
    }).finally(() => clearTimeout(timer));
  }

  /** A thread stuck on this job may never finish, so it is ended and replaced. */
  #expire(job: Job): void {
    const wasWaiting = this.#queue.remove(laneOf(job), job);
    job.reject(new ServiceError('DEADLINE_EXCEEDED', 'evidence was not verified in time'));
    if (wasWaiting) return;
    void this.#threads.find((thread) => thread.usable && thread.isStuckOn(job))?.end();
  }

  readonly #dispatch = (): void => {
    if (this.#closed) return;
    this.#threads = this.#threads.filter((thread) => thread.usable);
    const thread = this.#queue.size === 0 ? null : this.#freeThread();
    const job = thread === null ? undefined : this.#queue.take();
    if (thread === null || job === undefined) return;
    thread.run(job);
    this.#turns.add(this.#dispatch);
  };

  /** The least loaded thread. A new one is started only when every running thread is busy. */
  #freeThread(): VerificationThread | null {
    const { threads, jobsPerThread, workingPerThread } = this.#limits;
    const free = this.#threads.filter(({ working, load }) => working < workingPerThread && load < jobsPerThread);
    const [least] = free.sort((a, b) => a.working - b.working || a.load - b.load);
    if (this.#threads.length < threads && (least === undefined || least.working > 0)) return this.#startThread();
    return least ?? null;
  }

  #startThread(): VerificationThread {
    const started = this.#newThread();
    this.#threads.push(started);
    return started;
  }
}

/** Evidence without a sender, made or requested by this process, has a lane of its own. */
function laneOf({ evidence }: Job): string {
  return (isSent(evidence) ? evidence.sender : null) ?? '';
}
