import type { GpuAnswers, GpuQuestion } from '../../attestation/gpu/options.ts';
import { recordedGpuQuestion } from '../../attestation/gpu/recorded-answers.ts';
import { recordedKindOf } from '../../attestation/recorded-kind.ts';
import type { RecordedAnswer } from '../../attestation/recording.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';

/** As many as `KeptGpuAnswers` keeps. */
const KEPT = { capacity: 1024, maxKeyLength: 128 };

/** The newest OCSP response that NVIDIA has signed about each certificate, whatever the clock says. */
export class NewestStatuses {
  readonly #signed: (issuedAt: number) => void;
  readonly #statuses = new BoundedMap<{ readonly answer: Uint8Array; readonly issuedAt: number }>(KEPT);

  /** @param signed told the dates that a root, or its responder, has signed. Keys further down may be those of a GPU */
  constructor(signed: (issuedAt: number) => void) {
    this.#signed = signed;
  }

  /** Keeps the responses of a recording that verify. @param extraRoots trust anchors beside NVIDIA's, DER */
  add(recorded: readonly RecordedAnswer[], extraRoots: readonly Uint8Array[]): void {
    for (const entry of recorded) {
      orNull(DstackError, () => {
        if (recordedKindOf(entry) === 'gpu') this.#newer(recordedGpuQuestion(entry, extraRoots), entry.body);
      });
    }
  }

  /** Answers as `source`, but with the newest response in the place of an older one. */
  guarding(source: GpuAnswers): GpuAnswers {
    return { lookUp: async (question) => this.#newer(question, await source.lookUp(question)) };
  }

  #newer(question: GpuQuestion, answer: Uint8Array): Uint8Array {
    const known = this.#statuses.get(question.key);
    if (known !== undefined && equalBytes(known.answer, answer)) return answer;
    try {
      const at = question.validFrom?.(answer);
      const issuedAt = at === undefined ? null : question.verify(answer, at).issuedAt;
      if (issuedAt === null) return answer;
      if (known !== undefined && issuedAt < known.issuedAt) return known.answer;
      this.#statuses.set(question.key, { answer, issuedAt });
      if (question.chain.length === 2) this.#signed(issuedAt);
    } catch (error) {
      // The verdict says what is wrong with it.
      if (!(error instanceof DstackError)) throw error;
    }
    return answer;
  }
}
