// `dstack verify --strict` needs an expect file and a list of accepted weaknesses for the development system.
import { join } from 'node:path';
import { replaceFile } from '../shared/development/folder.js';
import { type DevelopmentPlatform, imageOf } from './platforms.js';
import type { Application, Workspace } from './workspace.js';

/** The checks give no minimum firmware for SEV-SNP. No NitroTPM shows that debugging is off. */
export const ACCEPTED: Partial<Record<DevelopmentPlatform, readonly string[]>> = {
  'sev-snp': ['unchecked-firmware'],
  'nitro-tpm': ['nitro-tpm'],
};

/** The agent's page names this file too. */
export const expectFileOf = ({ paths }: Workspace): string => join(paths.clients, 'expect.json');

/** Writes the file that the owner of these applications would publish. */
export function writeExpectFile(workspace: Workspace, running: readonly Application[]): void {
  const image = imageOf(workspace);
  const expected = {
    version: 1,
    // An enclave measures its image, and no compose file.
    composeHashes: image.composeHash === null ? running.map(({ composeHash }) => composeHash) : undefined,
    osImages: [image.osImageHash],
    gpus: workspace.gpus || undefined,
  };
  replaceFile(expectFileOf(workspace), JSON.stringify(expected, null, 2), 0o644);
}
