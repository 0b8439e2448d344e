import { Worker } from 'node:worker_threads';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { isSent, type SentEvidence } from '../../attestation/ra-tls/sent-evidence.ts';
import type { Sources } from '../../attestation/sources.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { ThreadResponder } from './thread-responder.ts';
import type { FromThread, ThreadData, ThreadResponse, ToThread } from './messages.ts';
import { packError, unpackError } from './packed-error.ts';
import type { TickQueue } from '../../lib/async/tick-queue.ts';

/** One call on its way through a thread. */
export interface Job {
  readonly evidence: Attestation | SentEvidence;
  /** Unix seconds. */
  readonly now: number;
  readonly resolve: (verified: VerifiedAttestation) => void;
  readonly reject: (error: unknown) => void;
}

/** Objects of the main thread that serve a verification thread. */
export interface ThreadSurroundings {
  readonly responder: ThreadResponder;
  readonly sources: Sources;
  /** Spreads the thread's messages over event-loop ticks, because a port delivers them in one burst. */
  readonly turns: TickQueue;
  /** Called when the thread finishes a job, waits for a response, or ends. */
  readonly onIdle: () => void;
}

/** A thread that needs more memory than this ends, not the whole process. Collateral has up to 8 MiB a field. */
const RESOURCE_LIMITS = { maxOldGenerationSizeMb: 256, maxYoungGenerationSizeMb: 32 };

/** A worker thread and its jobs. If the thread breaks, it ends and its jobs fail; they are not retried. */
export class VerificationThread {
  readonly #worker: Worker;
  readonly #jobs = new Map<number, Job>();
  readonly #onIdle: () => void;
  #next = 0;
  #requests = 0;
  #silent = false;
  /** False once the thread has ended or must get no more jobs. */
  usable = true;

  /**
   * @param entry module it runs
   */
  constructor(entry: string | URL, data: ThreadData, { responder, sources, turns, onIdle }: ThreadSurroundings) {
    this.#onIdle = onIdle;
    this.#worker = new Worker(entry, { workerData: data, resourceLimits: RESOURCE_LIMITS, execArgv: [], env: {} });
    this.#worker.unref();
    this.#worker.on('message', (message: FromThread) => {
      this.#silent = false;
      turns.add(() => this.#heard(message, responder, sources));
    });
    this.#worker.on('error', (error: Error) => this.#ended(error));
    this.#worker.on('exit', () => this.#ended(null));
  }

  get load(): number {
    return this.#jobs.size;
  }

  /** Jobs that do not wait for a response of the main thread. */
  get working(): number {
    return this.#jobs.size - this.#requests;
  }

  run(job: Job): void {
    const id = this.#next++;
    this.#jobs.set(id, job);
    this.#silent = true;
    this.#worker.ref();
    try {
      this.#send({ kind: 'verify', job: id, evidence: job.evidence, isHeld: heldBy(job) !== null, now: job.now });
    } catch (error) {
      this.#finish(id, () => job.reject(error));
    }
  }

  /** True when the thread has this job and has sent no message since its latest job began. */
  isStuckOn(job: Job): boolean {
    return this.#silent && [...this.#jobs.values()].includes(job);
  }

  /** Ends it at once, whatever it is doing. */
  async end(): Promise<void> {
    this.usable = false;
    await this.#worker.terminate();
  }

  #heard(message: FromThread, responder: ThreadResponder, sources: Sources): void {
    switch (message.kind) {
      case 'question':
        void this.#respond(message.question, responder.respondTo(message.about));
        this.#onIdle();
        return;
      case 'judge':
        sources.certificates.judge?.(message.url, message.published, message.verified);
        return;
      case 'verified':
        return this.#finish(message.job, (job) => job.resolve(resultOf(job, message)));
      case 'refused':
        return this.#finish(message.job, (job) => job.reject(unpackError(message.error)));
    }
  }

  async #respond(id: number, coming: Promise<ThreadResponse>): Promise<void> {
    this.#requests++;
    const response = await coming;
    this.#requests--;
    if (!this.usable) return;
    try {
      this.#send({ kind: 'answer', question: id, answer: response });
    } catch (error) {
      this.#send({ kind: 'answer', question: id, answer: { of: 'failure', error: packError(error) } });
    }
  }

  #finish(id: number, settle: (job: Job) => void): void {
    const job = this.#jobs.get(id);
    this.#jobs.delete(id);
    if (this.#jobs.size === 0) this.#worker.unref();
    if (job !== undefined) settle(job);
    this.#onIdle();
  }

  #ended(cause: Error | null): void {
    this.usable = false;
    for (const job of this.#jobs.values())
      job.reject(new ServiceError('INTERNAL_ERROR', 'the thread verifying this evidence ended', { cause }));
    this.#jobs.clear();
    this.#onIdle();
  }

  #send(message: ToThread): void {
    this.#worker.postMessage(message);
  }
}

/** The attestation, if the caller has decoded it. */
function heldBy({ evidence }: Job): Attestation | null {
  return isSent(evidence) ? null : evidence;
}

function resultOf(job: Job, { verified, read }: Extract<FromThread, { kind: 'verified' }>): VerifiedAttestation {
  if (read !== null) return { ...verified, attestation: read };
  const attestation = heldBy(job);
  if (attestation === null) throw new TypeError('the thread kept the attestation it read');
  const { platform } = verified;
  if (!('eventLog' in platform && 'eventLog' in attestation.platform)) return { ...verified, attestation };
  return { ...verified, attestation, platform: { ...platform, eventLog: attestation.platform.eventLog } };
}
