import { writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runVerify, type VerifyCommandOptions } from '../verify/command.js';
import { CheckFailed, expectEqual } from './checks.js';
import { CHALLENGE } from './platforms.js';
import type { Workspace } from './workspace.js';

/**
 * Checks that `dstack verify` accepts the evidence with the roots and the collateral of the development platform.
 * @param reportData hex, must be in the evidence
 */
export async function acceptedByCommand(
  evidence: Buffer,
  workspace: Workspace,
  reportData: string = CHALLENGE,
): Promise<void> {
  const { status, lines } = await verify(evidence, workspace, Object.values(workspace.paths.rootCa), reportData);
  if (status !== 0) throw new CheckFailed(`dstack verify refuses the evidence: ${lines.join(' ')}`);
}

/** Checks that without those roots it is refused, whatever else is given. */
export async function refusedByCommand(evidence: Buffer, workspace: Workspace): Promise<void> {
  expectEqual((await verify(evidence, workspace, [], CHALLENGE)).status, 1, 'exit status of dstack verify');
}

/** Checks that `dstack verify` accepts a machine together with its GPUs. @param agent its socket or URL */
export async function gpusAcceptedByCommand(agent: string, { gpus, paths }: Workspace): Promise<void> {
  const roots = [...Object.values(paths.rootCa), ...Object.values(paths.gpuRoots)];
  const { status, lines } = await run({
    file: agent,
    collateral: paths.collateral,
    roots,
    reportData: null,
    gpus: String(gpus),
  });
  if (status !== 0) throw new CheckFailed(`dstack verify refuses the GPUs: ${lines.join(' ')}`);
}

interface Outcome {
  readonly status: number;
  readonly lines: readonly string[];
}

async function verify(
  evidence: Buffer,
  { directory, paths }: Workspace,
  roots: readonly string[],
  reportData: string,
): Promise<Outcome> {
  const file = join(directory, 'evidence.bin');
  writeFileSync(file, evidence);
  return run({ file, collateral: paths.collateral, roots, reportData });
}

async function run(given: Omit<VerifyCommandOptions, 'at' | 'json'>): Promise<Outcome> {
  const lines: string[] = [];
  const options = { ...given, at: null, json: true };
  const status = await runVerify(options, {
    readFile: (path) => readFile(path),
    now: () => Date.now() / 1000,
    out: (line) => void lines.push(line),
    err: () => undefined,
  });
  return { status, lines };
}
