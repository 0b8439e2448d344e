import { readFileSync } from 'node:fs';
import { parse, stringify } from 'smol-toml';
import { computeKmsMeasurement } from '../../src/cli/fleet/machines/simulated-measurement.ts';
import { MACHINE_KINDS } from '../../src/cli/dev/platforms.ts';
import { createWorkspace, type Workspace } from '../../src/cli/dev/workspace.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

/** A machine of the development platform for a KMS that a test configures itself. */
export interface DevelopmentMachine {
  readonly workspace: Workspace;
  /** Free port that `settings` name. */
  readonly port: number;
  /** TOML for the end of `kms.toml`: listeners, and what makes evidence of this machine and verifies it. */
  readonly settings: string;
  readonly measurement: string;
  /** Hashes of the OS images of the KMS and of the applications. */
  readonly images: readonly [string, string];
}

export async function createMachine(directory: string): Promise<DevelopmentMachine> {
  const port = await sparePort();
  const workspace = createWorkspace(directory, { kms: port, agent: await sparePort() }, Date.now() / 1000);
  const file = parse(readFileSync(workspace.paths.kmsConfig, 'utf8')) as Record<string, Record<string, unknown>>;
  const { image, onboard, evidence, attestation } = file['core'] ?? {};
  const { mrAggregated, osImageHash } = await computeKmsMeasurement(workspace);
  return {
    workspace,
    port,
    settings: stringify({ rpc: file['rpc'], core: { image, onboard, evidence, attestation } }),
    measurement: mrAggregated,
    images: [osImageHash, MACHINE_KINDS.tdx.image(workspace.image).osImageHash],
  };
}
