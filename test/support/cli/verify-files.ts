import { runVerify, type VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import type { Claims } from '../../../src/attestation/verdict/verdict.ts';
import { oneCheckOfCommand } from '../verifier/one-check.ts';

const NOTHING: VerifyCommandOptions = { file: '', collateral: null, at: null, roots: [], reportData: null, json: true };

interface Outcome {
  readonly exit: number;
  readonly verdict: { readonly accepted: boolean; readonly code: string | null; readonly claims: Claims };
  readonly out: readonly string[];
  readonly err: readonly string[];
}

/** Runs `dstack verify` on the files that `read` gives; `files` replaces them by name. */
export const verifyOn =
  (read: (name: string) => Uint8Array) =>
  async (
    options: Partial<VerifyCommandOptions>,
    files: Readonly<Record<string, Uint8Array>> = {},
  ): Promise<Outcome> => {
    const out: string[] = [];
    const err: string[] = [];
    const exit = await runVerify(
      { ...NOTHING, ...oneCheckOfCommand(options) },
      {
        readFile: async (name) => files[name] ?? read(name),
        now: () => 1_000,
        out: (line) => out.push(line),
        err: (line) => err.push(line),
      },
    );
    return {
      exit,
      verdict: options.json === false ? { accepted: false, code: null, claims: {} } : JSON.parse(out.join('\n')),
      out,
      err,
    };
  };

export const ACCEPTED = { exit: 0, verdict: { accepted: true, code: null } };
export const refused = (code: string) => ({ exit: 1, verdict: { accepted: false, code } });
