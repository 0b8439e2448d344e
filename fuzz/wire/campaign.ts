import { setTimeout as delay } from 'node:timers/promises';
import { readCorpus, writeInput } from '../engine/corpus.ts';
import { mutate } from '../engine/mutate.ts';
import { createRandom } from '../engine/random.ts';
import { culpritOf } from './culprit.ts';
import type { Condition } from './kinds.ts';
import type { WireOrder, WireResult } from './order.ts';
import { play } from './play.ts';
import { settled, startSubject, type Subject } from './process.ts';
import { HEALTHY } from './protocols.ts';

/** Concurrent connections. */
const LANES = 48;
/** Inputs between two checks that the service still answers. */
const PROBE_EVERY = 500;
/** Milliseconds for the answer to such a check, on a busy machine. */
const ANSWER_MS = 20_000;
/** Part of the run after which memory is first measured: caches are full by then. */
const WARM_UP = 0.2;
/**
 * Growth in bytes after that point that counts as a leak: of live memory, and of the resident set, which includes
 * native memory.
 */
const MAX_LIVE_GROWTH = 16 << 20;
const MAX_RESIDENT_GROWTH = 64 << 20;
/** Descriptors that threads and pools may open after the first measurement. */
const MAX_MORE_DESCRIPTORS = 16;
/** Stops after this many crashes of the process. */
const MAX_ENDS = 20;

/** Sends inputs made from the corpus to one listener, and supervises the process behind it. */
export class WireCampaign {
  readonly #order: WireOrder;
  readonly #corpus: readonly Uint8Array[];
  readonly #inputs = new Map<string, Uint8Array>();
  readonly #findings = new Map<string, string>();
  /** The last inputs sent, oldest first. */
  readonly #recent: Uint8Array[] = [];
  #subject: Subject;
  #ends = 0;
  #next = 0;

  static async run(order: WireOrder): Promise<WireResult> {
    const campaign = new WireCampaign(order, await startSubject(order.kind, order.subject));
    try {
      return await campaign.#run();
    } finally {
      await campaign.#subject.stop();
    }
  }

  private constructor(order: WireOrder, subject: Subject) {
    this.#order = order;
    this.#subject = subject;
    this.#corpus = [order.protocol.probe, ...readCorpus(order.corpus).map(({ bytes }) => bytes)];
  }

  async #run(): Promise<WireResult> {
    const { durationMs } = this.#order;
    const fresh = await this.#subject.condition();
    await this.#lanes(
      () => this.#next < this.#corpus.length,
      (n) => this.#corpus[n] ?? this.#order.protocol.probe,
    );
    const answersBefore = this.#inputs.size;
    await this.#fuzz(durationMs * WARM_UP);
    const early = await this.#condition(fresh);
    await this.#fuzz(durationMs * (1 - WARM_UP));
    const end = await this.#condition(fresh);
    if (this.#ends === 0 && early !== null && end !== null) this.#compare(fresh, early, end);
    return {
      executions: this.#next,
      answersBefore,
      answersAfter: this.#inputs.size,
      fresh,
      early,
      end,
      findings: [...this.#findings.values()],
      inputs: this.#inputs,
    };
  }

  async #fuzz(ms: number): Promise<void> {
    const until = Date.now() + ms;
    await this.#lanes(
      () => Date.now() < until,
      (n) => this.#input(n),
    );
  }

  /** Depends only on seed, corpus and number, not on the answers of the service. */
  #input(n: number): Uint8Array {
    const random = createRandom(Math.imul(this.#order.seed, 0x9e37_79b1) + n);
    const { format, dictionary } = this.#order.protocol;
    return mutate(random.pick(this.#corpus), random, {
      target: format,
      dictionary,
      other: () => random.pick(this.#corpus),
    });
  }

  async #lanes(more: () => boolean, input: (n: number) => Uint8Array): Promise<void> {
    while (more() && this.#ends < MAX_ENDS) {
      const lane = async (): Promise<void> => {
        while (more() && this.#subject.end() === null) await this.#try(input(this.#next), this.#next++);
      };
      await Promise.all(Array.from({ length: LANES }, lane));
      // An input that crashes the process may still be answered first.
      await delay(50);
      if (this.#subject.end() !== null) await this.#startAgain();
    }
  }

  async #try(input: Uint8Array, n: number): Promise<void> {
    const { protocol } = this.#order;
    this.#recent.push(input);
    if (this.#recent.length > LANES * 8) this.#recent.shift();
    const signature = protocol.signature(await play(input, this.#play()));
    if (input.length < (this.#inputs.get(signature)?.length ?? Infinity)) this.#inputs.set(signature, input);
    if (n % PROBE_EVERY === 0) await this.#probe();
  }

  async #probe(): Promise<void> {
    const answer = await play(this.#order.protocol.probe, this.#play(), (heard) => heard.includes(HEALTHY), ANSWER_MS);
    if (!answer.includes(HEALTHY) && this.#subject.end() === null)
      this.#report(
        'no answer',
        `a well-formed request was not answered: ${JSON.stringify(answer.toString('latin1').slice(0, 200))}`,
      );
  }

  #play(): Parameters<typeof play>[1] {
    return { door: this.#subject.door, secure: this.#order.kind === 'tls', protocol: this.#order.protocol.name };
  }

  async #startAgain(): Promise<void> {
    this.#ends++;
    await this.#subject.ended;
    const text = this.#subject.end() ?? '';
    const cause = text.replaceAll(/\d+/g, 'N').slice(0, 300);
    if (!this.#findings.has(cause)) {
      const { input, subject } = await culpritOf(this.#recent, this.#order);
      this.#report(
        cause,
        `${text}\n  input: ${input === null ? `none alone; the last are in ${this.#saveRecent()}` : writeInput(this.#order.findings, input)}`,
      );
      this.#subject = subject;
    } else this.#subject = await startSubject(this.#order.kind, this.#order.subject);
    this.#recent.length = 0;
  }

  #saveRecent(): string {
    for (const input of this.#recent.slice(-LANES)) writeInput(this.#order.findings, input);
    return this.#order.findings;
  }

  #report(cause: string, text: string): void {
    if (!this.#findings.has(cause)) this.#findings.set(cause, text);
  }

  /** null when the last inputs crash the process. */
  async #condition({ sockets }: Condition): Promise<Condition | null> {
    try {
      return await settled(this.#subject, sockets, this.#order.settleMs);
    } catch (error) {
      if (this.#subject.end() === null) throw error;
      await this.#startAgain();
      return null;
    }
  }

  #compare(fresh: Condition, early: Condition, end: Condition): void {
    if (end.sockets > fresh.sockets)
      this.#report(
        'sockets',
        `${end.sockets - fresh.sockets} sockets are still open ${this.#order.settleMs} ms after the last client left`,
      );
    if (end.descriptors > early.descriptors + MAX_MORE_DESCRIPTORS)
      this.#report('descriptors', `descriptors grew from ${early.descriptors} to ${end.descriptors}`);
    if (end.live > early.live + MAX_LIVE_GROWTH)
      this.#report('live', `live memory grew from ${early.live} to ${end.live} bytes`);
    if (end.resident > early.resident + MAX_RESIDENT_GROWTH)
      this.#report('resident', `resident memory grew from ${early.resident} to ${end.resident} bytes`);
  }
}
