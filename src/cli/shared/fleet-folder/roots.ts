// roots/<epoch>.json has a root that this workstation has verified. Its CA certificate is saved as roots/<epoch>.pem
// once a replica has been seen to serve that root. kms-ca.pem is the certificate of the current root.
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { z } from 'zod';
import { keep, keepJson, readKept, readKeptJson } from './disk.ts';
import { caFile, currentCaFile, type Folder, rootFile } from './paths.ts';

const hexText = z
  .string()
  .regex(/^[0-9a-f]*$/)
  .default('');

/** An adopted root has no evidence here, and no CA key if it was retired by then. */
const rootSchema = z.object({ ca_pubkey: hexText, k256_pubkey: hexText, attestation: hexText });
export type Root = z.infer<typeof rootSchema>;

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
  return trustedRoots(fleet).findLastIndex((_, epoch) => hasRootCa(fleet, epoch));
}

export const hasRootCa = (fleet: Folder, epoch: number): boolean => existsSync(caFile(fleet, epoch));

export function saveRoot(fleet: Folder, epoch: number, root: Root): Promise<void> {
  return keepJson(rootFile(fleet, epoch), rootSchema.parse(root));
}

export function saveAdoptedRoot(fleet: Folder, epoch: number, keys: Omit<Root, 'attestation'>): Promise<void> {
  return keepJson(rootFile(fleet, epoch), keys);
}

/** Forgets the root that was prepared, and has not been served yet. */
export function distrustPendingRoot(fleet: Folder): Promise<void> {
  return rm(rootFile(fleet, newestServed(fleet) + 1), { force: true });
}

/** Saves the certificate of a root that is served. If no later root has been served, it also becomes kms-ca.pem. */
export async function saveServedCa(fleet: Folder, epoch: number, pem: string): Promise<void> {
  if (epoch > newestServed(fleet)) await keep(currentCaFile(fleet), pem);
  await keep(caFile(fleet, epoch), pem);
}

/** Makes kms-ca.pem the certificate of this root epoch. */
export async function saveAsCurrentCa(fleet: Folder, epoch: number): Promise<void> {
  const path = currentCaFile(fleet);
  const pem = readKept(caFile(fleet, epoch));
  if (!existsSync(path) || readKept(path) !== pem) await keep(path, pem);
}
