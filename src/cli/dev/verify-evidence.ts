import { writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runVerify, type VerifyCommandOptions } from '../verify/command.js';
import { expectEqual } from './checks.js';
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
  const roots = Object.values(workspace.paths.rootCa);
  const { status, lines } = await verify(evidence, workspace, { roots, reportData });
  if (status !== 0) throw new Error(`dstack verify refuses the evidence: ${lines.join(' ')}`);
}

/** Checks that without those roots it is refused, whatever else is given. */
export async function refusedByCommand(evidence: Buffer, workspace: Workspace): Promise<void> {
  const { status } = await verify(evidence, workspace, { roots: [], reportData: CHALLENGE });
  expectEqual(status, 1, 'exit status of dstack verify');
}

/** Checks that `dstack verify` accepts a machine together with its GPUs. @param agent its socket or URL */
export async function gpusAcceptedByCommand(agent: string, workspace: Workspace): Promise<void> {
  const { gpus, paths } = workspace;
  const roots = [...Object.values(paths.rootCa), ...Object.values(paths.gpuRoots)];
  const { status, lines } = await verify(agent, workspace, { roots, reportData: null, gpus: String(gpus) });
  if (status !== 0) throw new Error(`dstack verify refuses the GPUs: ${lines.join(' ')}`);
}

/** @param source evidence, or the address of an agent */
async function verify(
  source: Buffer | string,
  { directory, paths }: Workspace,
  given: Pick<VerifyCommandOptions, 'roots' | 'reportData' | 'gpus'>,
): Promise<{ readonly status: number; readonly lines: readonly string[] }> {
  const file = typeof source === 'string' ? source : join(directory, 'evidence.bin');
  if (typeof source !== 'string') writeFileSync(file, source);
  const lines: string[] = [];
  const options = { ...given, file, collateral: paths.collateral, at: null, json: true };
  const status = await runVerify(options, {
    readFile: (path) => readFile(path),
    now: () => Date.now() / 1000,
    out: (line) => void lines.push(line),
    err: () => undefined,
  });
  return { status, lines };
}
