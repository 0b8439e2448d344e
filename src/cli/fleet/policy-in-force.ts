// A digest shows that two policies differ, and not which is newer. So a file counts as ahead only by the edits in
// pending-edits.json, which the commands have made since it was last seen in force.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { policyDigest } from '../../kms/policy/file/policy-digest.js';
import { POLICY_FORMAT, STRICT_POLICY_FORMAT } from '../../kms/policy/file/policy-format.js';
import type { PolicyDocument } from '../policy/document.js';
import { loadPolicy } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import { isAdministered, lookAt, type Replica, serves } from './replicas.js';
import { keepJson, lasting, readKeptJson, refused, type Run } from './run.js';
import { newestServed } from './trusted-roots.js';

/** Each edit has the digests before and after it. The oldest comes first. */
const pendingSchema = z.object({ edits: z.array(z.object({ from: z.string(), to: z.string() })) });
const pendingFile = ({ directory }: FleetFile): string => join(directory, 'pending-edits.json');
export const pendingEdits = (fleet: FleetFile) => readKeptJson(pendingFile(fleet), pendingSchema)?.edits ?? [];

/** The policy service reads a file strictly, and a KMS may not. */
function digestsOf(policy: PolicyDocument): string[] {
  return [POLICY_FORMAT, STRICT_POLICY_FORMAT].map((format) => policyDigest(format.understand(policy.get([])).parts));
}

/** Call it before the edit is made, so that a killed command finds its edit explained. */
export function notePendingEdit(fleet: FleetFile, edit: (policy: PolicyDocument) => void): Promise<void> {
  const edits = fleet.policyFiles.map(loadPolicy).flatMap((policy) => {
    const before = digestsOf(policy);
    edit(policy);
    return digestsOf(policy).map((to, at) => ({ from: before[at], to }));
  });
  return keepJson(pendingFile(fleet), { edits: [...pendingEdits(fleet), ...edits] });
}

/** A revocation can give the policy an earlier digest again, which must not pass for an edit that is under way. */
export function forgetPendingEdits(fleet: FleetFile): Promise<void> {
  return rm(pendingFile(fleet), { force: true });
}

/**
 * Returns false, with a warning, where there is nothing to compare with.
 * @throws CommandError REFUSED unless each file is the policy in force, or that policy with the pending edits
 */
export async function assertNotBehind(run: Run): Promise<boolean> {
  const { fleet, without, say } = run;
  const files = fleet.policyFiles.join(' and ');
  let shown: readonly Shown[] = [];
  const faults = await lasting(async () => {
    const replicas = await lookAt(run, 'listed');
    // The thief may control the machines that leave, so they are asked last.
    const asked = shownBy(replicas).length > 0 ? replicas : [...replicas, ...(await lookAt(run, 'leaving'))];
    shown = shownBy(asked);
    if (shown.length > 0) return fleet.policyFiles.flatMap((path) => differences(fleet, path, shown));
    // A KMS of 0.3 and another party's service never show a digest, and a new fleet has nobody to ask yet.
    const cannotShow = asked.some((one) => serves(one) && one.isReady) || newestServed(fleet) < 0;
    if (cannotShow || without.length > 0) return [];
    return [
      `no replica shows the policy in force, so it is not known whether ${files} is behind it.`,
      'Start a replica and the policy service, and repeat this command.',
      `If all replicas are lost, fetch the service's file and ${mergeInto(files)}. Then add --without <name> for each lost replica.`,
    ];
  });
  if (faults.length > 0) throw refused(...faults);
  if (shown.length === 0 && newestServed(fleet) >= 0)
    say(`Warning: no replica shows the policy in force, so ${files} was not compared with it.`);
  const [own] = shown;
  const isInForce = (path: string): boolean => digestsOf(loadPolicy(path)).includes(own?.digest ?? '');
  if (shown.every(({ digest }) => digest === own?.digest) && fleet.policyFiles.every(isInForce))
    await forgetPendingEdits(fleet);
  return shown.length > 0;
}

export const mergeInto = (path: string): string =>
  `repeat in ${path} every edit that only the file in force has, revocations above all`;

type Shown = Readonly<Record<'name' | 'digest', string>>;

function shownBy(replicas: readonly Replica[]): readonly Shown[] {
  return replicas
    .filter(isAdministered)
    .flatMap(({ name, port: { status } }) => (status.policy_digest ? { name, digest: status.policy_digest } : []));
}

function differences(fleet: FleetFile, path: string, shown: readonly Shown[]): readonly string[] {
  const policy = loadPolicy(path);
  const explained = new Set(digestsOf(policy));
  for (const { from, to } of pendingEdits(fleet).toReversed()) if (explained.has(to)) explained.add(from);
  const names = shown.flatMap(({ name, digest }) => (explained.has(digest) ? [] : name));
  if (names.length === 0) return [];
  return [
    `${path} differs from the policy in force on ${names.join(', ')}, and it is not known which is newer.`,
    ...policy.review().problems.map((text) => `Mend this mistake in it: ${text}`),
    `Fetch the file of the policy service or the replicas, and ${mergeInto(path)}.`,
    'Only then put it in force, and repeat this command.',
  ];
}
