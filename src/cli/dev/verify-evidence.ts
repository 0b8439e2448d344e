import { writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PLATFORMS } from '../../attestation/tee-variant.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../simulator/tpm/tpm-pki.ts';
import { runVerify, type VerifyCommandOptions } from '../verify/command.ts';
import { expectEqual } from './checks.ts';
import { ACCEPTED, expectFileOf } from './expectations.ts';
import { CHALLENGE, imageOf } from './platforms.ts';
import type { Workspace } from './workspace.ts';

type Demands = Partial<VerifyCommandOptions>;

/**
 * Checks that `dstack verify` accepts an attestation of the application, with the development platform's roots.
 * @param reportData hex, must be in the evidence
 */
export function acceptedByCommand(evidence: Buffer, workspace: Workspace, reportData = CHALLENGE): Promise<void> {
  return accepted(evidence, workspace, { ...applicationOf(workspace), reportData });
}

/** The same for evidence that no expect file describes: a quote or a document alone, or that of the KMS. */
export function genuineByCommand(evidence: Buffer, workspace: Workspace, reportData = CHALLENGE): Promise<void> {
  const place = { platform: PLATFORMS, gcpProject: [DEVELOPMENT_GCP_PROJECT] };
  return accepted(evidence, workspace, { ...place, reportData, accept: ['any-application', 'any-os-image'] });
}

/** Checks that without those roots the attestation is refused, whatever else is given. */
export async function refusedByCommand(evidence: Buffer, workspace: Workspace): Promise<void> {
  const { status } = await verify(evidence, workspace, {
    ...applicationOf(workspace),
    reportData: CHALLENGE,
    roots: [],
  });
  expectEqual(status, 1, 'exit status of dstack verify');
}

/** Checks that `dstack verify` accepts a machine together with its GPUs. @param agent its socket or URL */
export function gpusAcceptedByCommand(agent: string, workspace: Workspace): Promise<void> {
  const { rootCa, gpuRoots } = workspace.paths;
  return accepted(agent, workspace, {
    expect: expectFileOf(workspace),
    roots: [rootCa, gpuRoots].flatMap(Object.values),
  });
}

/** The expect file would demand GPUs too, which an attestation alone does not show. */
function applicationOf(workspace: Workspace): Demands {
  const { platform, paths } = workspace;
  const { osImageHash, composeHash } = imageOf(workspace);
  return {
    compose: composeHash === null ? paths.compose : null,
    osImage: osImageHash,
    platform: [platform],
    gcpProject: platform === 'gcp-tdx' ? [DEVELOPMENT_GCP_PROJECT] : [],
  };
}

async function accepted(source: Buffer | string, workspace: Workspace, given: Demands): Promise<void> {
  const { status, lines } = await verify(source, workspace, given);
  if (status !== 0) throw new Error(`dstack verify refuses the evidence: ${lines.join(' ')}`);
}

/** @param source evidence, or the address of an agent */
async function verify(
  source: Buffer | string,
  { directory, paths, platform }: Workspace,
  given: Demands,
): Promise<{ readonly status: number; readonly lines: readonly string[] }> {
  const file = typeof source === 'string' ? source : join(directory, 'evidence.bin');
  if (typeof source !== 'string') writeFileSync(file, source);
  const lines: string[] = [];
  const trust = {
    roots: Object.values(paths.rootCa),
    collateral: paths.collateral,
    knownMeasurements: join(directory, 'images.json'),
    gcpPcr0: [hex(developmentGcpPcr0())],
  };
  const accept = ['simulated', ...(ACCEPTED[platform] ?? []), ...(given.accept ?? [])];
  const options = { ...trust, reportData: null, ...given, accept, file, at: null, json: true };
  const status = await runVerify(options, {
    readFile: (path) => readFile(path),
    now: () => Date.now() / 1000,
    out: (line) => void lines.push(line),
    err: () => undefined,
  });
  return { status, lines };
}
