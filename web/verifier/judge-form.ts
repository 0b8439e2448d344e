// The page without its DOM: from the values of the form to what it shows.
import { judgeAnswer } from '../../src/attestation/verdict/judge-answer.ts';
import { attestationUrl, type Get, getWith, judgeUrl, originOf } from '../../src/attestation/verdict/judge-url.ts';
import type { AnswerOptions } from '../../src/attestation/verdict/request.ts';
import type { EvidenceVerdict } from '../../src/attestation/verdict/verdict.ts';
import { printable } from '../../src/lib/encoding/printable.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { VerifyInputError } from '../../src/lib/errors/verify-input-error.ts';
import { type Form, optionsOf, type Surroundings } from './form.ts';
import { type Headline, headlineOf } from './headline.ts';
import { notesOf } from './notes.ts';

export interface Shown extends Headline {
  /** The verdict's own summary, or the reason why there is no verdict. */
  readonly summary: string;
  readonly notes: readonly string[];
  /** The shared verdict, unchanged; null if there is an error. */
  readonly verdict: EvidenceVerdict | null;
  readonly error: VerifyInputError | null;
  /** The URL for the visitor to request, if the browser did not let the page read it. */
  readonly requestByHand: string | null;
}

export async function judgeForm(form: Form, surroundings: Surroundings): Promise<Shown> {
  let requestByHand: string | null = null;
  try {
    const options = optionsOf(form, surroundings);
    const verdict = await judgeSource(form, options, surroundings, (url) => (requestByHand = url.href));
    return {
      ...headlineOf(verdict, Boolean(form.at)),
      summary: printable(verdict.summary),
      notes: notesOf(verdict, form),
      verdict,
      error: null,
      requestByHand,
    };
  } catch (error) {
    if (!(error instanceof VerifyInputError)) throw error;
    return { ...withoutVerdict(error), requestByHand };
  }
}

export function withoutVerdict(error: VerifyInputError): Shown {
  const headline: Headline =
    error.code === 'UNAVAILABLE'
      ? { state: 'unproven', headline: 'No verdict: the server gave no evidence' }
      : { state: 'refused', headline: 'No verdict: check what you entered' };
  return { ...headline, summary: printable(messageChain(error)), notes: [], verdict: null, error, requestByHand: null };
}

async function judgeSource(
  { source }: Form,
  options: AnswerOptions,
  { fetch }: Surroundings,
  onUnreadable: (url: URL) => void,
): Promise<EvidenceVerdict> {
  if (!('url' in source)) {
    if (source.evidence.length === 0) throw new VerifyInputError('USAGE', 'Choose a file with evidence, or paste it.');
    return (await judgeAnswer(source.evidence, options)).verdict;
  }
  const { challenge, response } = source;
  const address = source.url.trim();
  if (address === '') throw new VerifyInputError('USAGE', 'Enter the address of the application.');
  if (response !== undefined) {
    const origin = originOf(attestationUrl(address, challenge, false));
    return (await judgeAnswer(response, { ...options, expected: { ...options.expected, challenge } }, origin)).verdict;
  }
  const get: Get = (url, maxBytes) =>
    getWith(fetch)(url, maxBytes).catch((error: unknown) => {
      onUnreadable(attestationUrl(address, challenge, options.expected?.gpus !== undefined));
      throw error;
    });
  return (await judgeUrl(address, get, options)).verdict;
}
