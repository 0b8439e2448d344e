// roots/<epoch>.json has a root that this workstation has verified. Its CA certificate is saved as roots/<epoch>.pem
// once a replica has been seen to serve that root. kms-ca.pem is the certificate of the current root.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { readKeptJson } from './run.js';

interface Folder {
  readonly directory: string;
}

const hexText = z
  .string()
  .regex(/^[0-9a-f]*$/)
  .default('');

/** An adopted root has no evidence here, and no CA key if it was retired by then. */
export const rootSchema = z.object({ ca_pubkey: hexText, k256_pubkey: hexText, attestation: hexText });
export type Root = z.infer<typeof rootSchema>;

export const rootFile = (fleet: Folder, epoch: number): string => join(fleet.directory, 'roots', `${epoch}.json`);
export const caFile = (fleet: Folder, epoch: number): string => join(fleet.directory, 'roots', `${epoch}.pem`);
export const currentCaFile = (fleet: Folder): string => join(fleet.directory, 'kms-ca.pem');

/** The roots that this folder has verified, by root epoch. */
export function trustedRoots(fleet: Folder): readonly Root[] {
  const roots: Root[] = [];
  for (;;) {
    const root = readKeptJson(rootFile(fleet, roots.length), rootSchema);
    if (root === null) return roots;
    roots.push(root);
  }
}

/** The newest root epoch that a replica has been seen to serve, as its saved certificate shows; -1 for none. */
export function newestServed(fleet: Folder): number {
  return trustedRoots(fleet).findLastIndex((_, epoch) => existsSync(caFile(fleet, epoch)));
}
