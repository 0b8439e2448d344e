// Reads what only a store shows: its applications, its mistakes and its text. Under any other policy these find nothing.
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { loadPolicy } from '../../policy/edit.ts';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { readNamedFile } from '../../shared/fleet-folder/named-files.ts';
import { refused } from '../run.ts';
import { type AllowedVersion, versionsIn } from './policy-versions.ts';

/** Reads the policy file or the database. The result is null if fleet.toml names neither. */
export async function policyOf({ policy }: FleetFile): Promise<PolicyParts | null> {
  return policy === null ? null : (await loadPolicy(policy)).review().parts;
}

/**
 * Checks that this part of the policy can be read, so that a malformed part is not reported as a wrong value.
 * @param heading the line that precedes the policy's mistakes in the error
 * @throws CommandError REFUSED
 */
export async function demandReadablePart(fleet: FleetFile, part: 'general' | 'apps', heading: string): Promise<void> {
  if (fleet.policy === null) return;
  const { parts, problems } = (await loadPolicy(fleet.policy)).review();
  if (parts[part] === null) throw refused(heading, ...problems.map((problem) => `${fleet.policy}: ${problem}`));
}

/** The versions of applications that the policy allows. */
export async function allowedVersions(fleet: FleetFile): Promise<AllowedVersion[]> {
  const policy = await policyOf(fleet);
  return policy === null ? [] : versionsIn(policy);
}

export async function allowedComposeHashes(fleet: FleetFile): Promise<string[]> {
  return [...new Set((await allowedVersions(fleet)).map(({ hash }) => hash))];
}

/** Those of these compose hashes that the policy does not list as leaked, so that an editor could allow them. */
export async function unbarredVersions(fleet: FleetFile, hashes: readonly string[]): Promise<string[]> {
  const barred = new Set((await policyOf(fleet))?.general?.leakedComposeHashes);
  // A hash of another length never matched, and cannot be barred.
  return hashes.filter((hash) => /^[0-9a-f]{64}$/.test(hash) && !barred.has(hash));
}

/** The text of the policy file, or an export of the database. Returns null if the commands cannot read the policy. */
export async function policyCopy(fleet: FleetFile): Promise<string | null> {
  const place = fleet.policy;
  if (place === null) return null;
  if (!hasDatabase(fleet)) return readNamedFile(place);
  const { exportOf } = await import('../../policy/transfer.ts');
  return exportOf(await loadPolicy(place));
}
