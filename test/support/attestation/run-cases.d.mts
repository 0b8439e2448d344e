import type * as library from '../../../src/attestation/index.ts';

/** Evidence and roots in base64. */
export interface Case {
  readonly name: string;
  readonly evidence: string;
  readonly collateral: string | null;
  readonly roots: readonly string[];
  /** Unix seconds. */
  readonly at: number;
  readonly accept: readonly string[];
  readonly expected: library.Expected;
}

export interface Result {
  readonly name: string;
  readonly verdict: {
    readonly accepted?: boolean;
    readonly refusal?: { readonly name: string; readonly code: string } | null;
    readonly error?: { readonly name: string; readonly code: string };
  };
}

export function runCases(
  verifier: Pick<typeof library, 'judgeEvidence' | 'recordedSources'>,
  cases: readonly Case[],
): Promise<readonly Result[]>;
