// `dstack verify` needs an expect file and a list of accepted weaknesses for the development system.
import { join } from 'node:path';
import { DEVELOPMENT_GCP_PROJECT } from '../../simulator/tpm/tpm-pki.ts';
import { replaceFile } from '../shared/development/folder.ts';
import { type DevelopmentPlatform, imageOf } from './platforms.ts';
import type { Application, Workspace } from './workspace.ts';

/** The checks give no minimum firmware for SEV-SNP. No NitroTPM shows that debugging is off. */
export const ACCEPTED: Partial<Record<DevelopmentPlatform, readonly string[]>> = {
  'sev-snp': ['unchecked-firmware'],
  'nitro-tpm': ['nitro-tpm'],
};

/** The agent's page names this file too. */
export const expectFileOf = ({ paths }: Workspace): string => join(paths.clients, 'expect.json');

/** Writes the file that the owner of these applications would publish. @param pins the KMS roots in their compose files */
export function writeExpectFile(workspace: Workspace, running: readonly Application[], pins: readonly string[]): void {
  const image = imageOf(workspace);
  // An enclave measures its image, and neither a compose file nor its KMS.
  const isEnclave = image.composeHash !== null;
  const expected = {
    version: 1,
    composeHashes: isEnclave ? undefined : running.map(({ composeHash }) => composeHash),
    osImages: [image.osImageHash],
    kmsRoots: isEnclave ? undefined : [...new Set(pins)],
    platforms: [workspace.platform],
    gcpProjects: workspace.platform === 'gcp-tdx' ? [DEVELOPMENT_GCP_PROJECT] : undefined,
    gpus: workspace.gpus || undefined,
  };
  replaceFile(expectFileOf(workspace), JSON.stringify(expected, null, 2), 0o644);
}
