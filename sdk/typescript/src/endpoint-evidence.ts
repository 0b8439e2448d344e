// The evidence for each kind of question at `GET /attestation`, as JSON.
import { randomBytes } from 'node:crypto';
import type { AgentConnection } from './agent-connection.ts';
import { answerChallenge, attestChallenge, inOnePlace } from './challenge.ts';
import { DstackError } from './dstack-error.ts';
import type { Question } from './endpoint-query.ts';
import { holds, readGpuEvidence } from './results.ts';
import { SiteBatches } from './site-batches.ts';
import { SiteKeys } from './site-keys.ts';
import { isSiteChallenge, type SiteStatement } from './site-statement.ts';

/** JSON in two parts. The first is large, and many responses share it. */
export type Body = readonly [shared: Uint8Array, own: string];

const RECENT_MS = 60_000;
/** A socket that has refused the statement is not asked again for so long. */
const REFUSED_MS = 10 * 60_000;
/** With these codes an agent says that it has no GPUs, or attests none on this socket. */
const WITHOUT_GPUS = ['INVALID_ARGUMENT', 'UNAUTHORIZED', 'UNSUPPORTED_PLATFORM', 'REFUSED'];

export const bodyOf = (value: object): Body => [new Uint8Array(), JSON.stringify(value)];
const opening = (attestation: string): Uint8Array => Buffer.from(`{"attestation":"${attestation}",`);
const noGpus = (): DstackError => new DstackError('NO_GPU_EVIDENCE', 'this site gives no evidence of GPUs');

export class EndpointEvidence {
  readonly #agent: AgentConnection;
  readonly #path: string;
  readonly #namesKeys: boolean;
  readonly #batches: SiteBatches<Uint8Array | null>;
  #refusedAt = -Infinity;
  #recent: { readonly begunAt: number; readonly evidence: Promise<Uint8Array> } | undefined;

  /** @param path of the agent's method `Attest` */
  constructor(agent: AgentConnection, path: string, certificates: readonly string[], warn: (problem: string) => void) {
    const keys = new SiteKeys(certificates);
    this.#agent = agent;
    this.#path = path;
    this.#namesKeys = certificates.length > 0;
    this.#batches = new SiteBatches(
      () => keys.list(warn),
      (statement) => this.#attestStatement(statement),
    );
  }

  /** @returns null for a caller who has left */
  async answer({ challenge, gpus }: Question, address: string, hungUp: Promise<null>): Promise<Body | null> {
    if (challenge === null) return this.#answerWithRecent();
    if (gpus) return this.#answerWithGpus(challenge);
    if (isSiteChallenge(challenge)) {
      if (!this.#isRefused()) {
        const shared = await this.#batches.answer(Buffer.from(challenge).toString('hex'), address, hungUp);
        if (shared === null) return null;
        if (shared.evidence !== null) return [shared.evidence, `"site":${JSON.stringify(shared.site)}}`];
      }
      if (this.#namesKeys)
        throw new DstackError(
          'KEYS_NOT_ATTESTED',
          "this socket of the guest agent lacks GetKey, so it cannot attest the keys of `certificates`. Mount the agent's full socket",
        );
    }
    return bodyOf(await answerChallenge(challenge, this.#agent, this.#path));
  }

  #isRefused(): boolean {
    return performance.now() - this.#refusedAt < REFUSED_MS;
  }

  /** @returns null on a socket without `GetKey`, which attests no 64 bytes of its caller's choice */
  async #attestStatement({ content, reportData }: SiteStatement): Promise<Uint8Array | null> {
    if (this.#isRefused()) return null;
    try {
      // On SEV-SNP our agent must hash the statement itself, and upstream's agent reads only the hash.
      const answer = await this.#agent.callForStranger(this.#path, {
        site_statement: content,
        report_data: reportData,
      });
      if (!holds(answer.bytes('attestation'), reportData)) answer.invalid('attestation', 'evidence over the statement');
      return opening(answer.text('attestation'));
    } catch (error) {
      if (!(error instanceof DstackError) || error.code !== 'INVALID_ARGUMENT') throw error;
      this.#refusedAt = performance.now();
      return null;
    }
  }

  async #answerWithRecent(): Promise<Body> {
    if (this.#recent === undefined || performance.now() - this.#recent.begunAt >= RECENT_MS) {
      // Every socket attests a challenge. Nobody learns this one, so no verifier can take the evidence for fresh.
      const challenge = randomBytes(32);
      const made = attestChallenge(challenge, this.#agent, this.#path);
      this.#recent = { begunAt: performance.now(), evidence: made.then(({ attestation }) => opening(attestation)) };
    }
    const recent = this.#recent;
    try {
      const evidence = await recent.evidence;
      return [evidence, `"fresh":false,"age_seconds":${Math.round((performance.now() - recent.begunAt) / 1000)}}`];
    } catch (error) {
      if (this.#recent === recent) this.#recent = undefined;
      throw error;
    }
  }

  async #answerWithGpus(challenge: Uint8Array): Promise<Body> {
    const message = { gpu_challenge: Buffer.from(challenge).toString('hex'), include_boottime_gpu_evidence: true };
    const answer = await inOnePlace(() => this.#agent.callForStranger('/v1/Attest', message)).catch(
      (error: unknown) => {
        throw error instanceof DstackError && WITHOUT_GPUS.includes(error.code) ? noGpus() : error;
      },
    );
    const bundles = (name: string): object[] =>
      answer.answers(name).map((bundle) => ({ ...readGpuEvidence(bundle), evidence: bundle.text('evidence') }));
    const gpu_evidence = bundles('gpu_evidence');
    // An agent that does not know `gpu_challenge` has attested zeros.
    if (gpu_evidence.length === 0) throw noGpus();
    const attestation = answer.filled('attestation');
    return bodyOf({ attestation, gpu_evidence, boottime_gpu_evidence: bundles('boottime_gpu_evidence') });
  }
}
