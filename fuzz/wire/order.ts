import type { Condition, ListenerKind } from './kinds.ts';
import type { WireProtocol } from './protocols.ts';

/** The protocol, and the service to test. */
export interface WireOrder {
  readonly protocol: WireProtocol;
  readonly kind: ListenerKind;
  readonly corpus: string;
  readonly findings: string;
  readonly seed: number;
  readonly durationMs: number;
  /** Milliseconds the service has to close connections whose clients have left. */
  readonly settleMs: number;
  /** Module to run as the process, in place of this project's services. */
  readonly subject?: URL;
}

export interface WireResult {
  readonly executions: number;
  /** Number of different kinds of answers: to the corpus, and in total. */
  readonly answersBefore: number;
  readonly answersAfter: number;
  /**
   * Condition before the first connection, after a fifth of the time, and at the end; null when the process crashed in
   * between.
   */
  readonly fresh: Condition;
  readonly early: Condition | null;
  readonly end: Condition | null;
  readonly findings: readonly string[];
  /** The shortest input for each kind of answer. */
  readonly inputs: ReadonlyMap<string, Uint8Array>;
}
