import { readJson, reportRepeats } from '../lib/encoding/json.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { type CertificateFetcher, NO_CERTIFICATES } from './certificate-fetcher.ts';
import type { CollateralGetter } from './collateral.ts';
import { parseCollateralJson } from './dcap/collateral-format.ts';
import { recordedAnswers } from './dcap/recorded-answers.ts';
import { recordedGpuAnswers } from './gpu/recorded-answers.ts';
import type { GpuAnswers } from './gpu/options.ts';
import { recordedCertificates } from './recorded-certificates.ts';
import { isRecordingText } from './recording.ts';

/** Where a verifier finds what the hardware vendors publish. */
export interface Sources {
  /** Intel's statements about platforms. */
  readonly collateral: CollateralGetter;
  /** Certificates and revocation lists of AMD's machines and of vTPM keys. */
  readonly certificates: CertificateFetcher;
  /** Base URL of AMD's Key Distribution Service, up to and including `/vcek/v1`; by default AMD's own. */
  readonly amdKdsUrl?: string;
  /** Reference measurements of GPUs and the revocation of their keys, for `judgeGpus`. */
  readonly gpus?: GpuAnswers;
}

/** Finds nothing. Enough for Nitro Enclaves, whose evidence contains all certificates. */
export const NO_SOURCES: Sources = {
  collateral: noCollateral('no collateral was given'),
  certificates: NO_CERTIFICATES,
};

/**
 * Reads a file of collateral: one set as QuoteCollateralV3 JSON, or recorded HTTP answers of collateral services and of
 * hosts that publish certificates.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for any other text
 */
export function recordedSources(file: string): Sources & { readonly gpus: GpuAnswers } {
  // Node leaves a byte order mark in the text of a file.
  const text = file.trimStart();
  readOrThrow(
    () =>
      readJson(
        text,
        reportRepeats(() => {}),
      ),
    (reason) => new CollateralError('COLLATERAL_ANSWER_INVALID', `the collateral ${reason}`),
  );
  if (isRecordingText(text))
    return {
      collateral: recordedAnswers(text),
      certificates: recordedCertificates(text),
      gpus: recordedGpuAnswers(text),
    };
  const collateral = parseCollateralJson(text);
  return {
    collateral: { getCollateral: async () => collateral, getPckChain: async () => collateral.pckCertificateChain },
    certificates: NO_CERTIFICATES,
    gpus: recordedGpuAnswers('[]'),
  };
}

/** Refuses every lookup, and says why. */
export function noCollateral(why: string): CollateralGetter {
  const message = `${why}, so the TCB of the platform cannot be decided`;
  return { getCollateral: () => Promise.reject(new CollateralError('COLLATERAL_UNAVAILABLE', message)) };
}
