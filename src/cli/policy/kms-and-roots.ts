import { z } from 'zod';
import { allowedPlatforms } from '../../attestation/platform-rules.js';
import { readJsonFile } from '../../lib/config/json-file.js';
import { hexText } from '../../lib/config/values.js';
import type { CommandResult } from '../command-result.js';
import { namesPlatforms } from '../shared/project/platforms.js';
import * as changes from './changes.js';
import { assertAllAllowed, unsentWarnings } from './command.js';
import { type PolicyOptions, usage } from './options.js';
import { edit } from './run-edit.js';
import type { PolicyDocument } from './document.js';
import type { FileEdit } from './edit.js';
import { addPlatforms, changeWarnings, rulesOfOptions } from './platforms.js';

type KmsOptions = PolicyOptions & { readonly measurement: readonly string[] };
type RootOptions = PolicyOptions & { readonly rootEpoch: number };

const rootFile = z.object({
  ca_pubkey: hexText(91),
  k256_pubkey: hexText(33),
  /** `dstack kms epochs` says which epoch the keys have. */
  epochs: z.array(z.object({ epoch: z.int().default(0), k256_pubkey: z.string() })).default([]),
});

export function allowKms(options: KmsOptions): Promise<CommandResult> {
  const given = rulesOfOptions(options);
  const change = (policy: PolicyDocument): string[] => {
    if (namesPlatforms(given)) assertConfinesOnly(options.measurement, policy);
    for (const measurement of options.measurement) changes.allowKms(policy, measurement);
    for (const image of options.osImage ?? []) policy.add(['osImages'], image);
    if (namesPlatforms(given)) addPlatforms(policy, ['kms'], changes.partOf(policy, 'kms'), given);
    return ['A machine with this measurement can get the root keys.'];
  };
  const warn = (edited: FileEdit): string[] => [
    ...changeWarnings(edited, null),
    ...kmsWarnings(edited, namesPlatforms(given)),
  ];
  return edit(options, change, { verb: 'lists', warn });
}

/** The first platform of the entry holds for every KMS, and one that runs elsewhere stops serving at once. */
function assertConfinesOnly(named: readonly string[], policy: PolicyDocument): void {
  const kms = changes.partOf(policy, 'kms');
  const others = kms.mrAggregated.filter((measurement) => !named.includes(measurement));
  if (namesPlatforms(kms) || others.length === 0) return;
  const options = others.map((measurement) => `--measurement ${measurement}`).join(' ');
  throw changes.refused(
    `this would confine the other KMSs of the policy too, and one that runs elsewhere would stop serving. Name every place where a KMS runs, and add ${options}`,
  );
}

/** A measurement matches on one platform only, but does not show on which. */
function* kmsWarnings({ policy }: FileEdit, isPlatformGiven: boolean): Iterable<string> {
  const kms = changes.partOf(policy, 'kms');
  const platforms = allowedPlatforms(kms);
  if (platforms !== null && !isPlatformGiven)
    yield `the policy confines KMSs to the platforms [${platforms.join(', ')}]. If this one runs elsewhere, it gets no keys until you repeat this command with --platform`;
}

export function revokeKms(options: KmsOptions): Promise<CommandResult> {
  // A mistyped measurement must not pass for a revocation.
  const missing = new Set(options.measurement);
  const change = (policy: PolicyDocument): string[] => {
    for (const measurement of options.measurement) {
      if (policy.lists(['kms', 'mrAggregated'], measurement)) missing.delete(measurement);
      changes.revokeKms(policy, measurement);
    }
    return ['A revoked KMS keeps the root keys that it has.'];
  };
  const check = (): void => assertAllAllowed(options.measurement, missing, options);
  return edit(options, change, { check, warn: (edited) => unsentWarnings(edited, options) });
}

export async function registerRoot(file: string, options: RootOptions): Promise<CommandResult> {
  const { json, conflicts } = readJsonFile(file);
  const root = rootFile.safeParse(json).data;
  if (root === undefined || conflicts.length > 0)
    throw usage(`${file} must have one ca_pubkey and one k256_pubkey, as the output of a bootstrap or a new root has`);
  const epoch = root.epochs.find((listed) => listed.k256_pubkey === root.k256_pubkey)?.epoch;
  if (epoch !== undefined && epoch !== options.rootEpoch)
    throw changes.refused(`${file} has the keys of root epoch ${epoch}`);
  return edit(options, (policy) => {
    changes.registerRoot(policy, options.rootEpoch, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey });
    return [];
  });
}

export function withdrawRoot(options: RootOptions): Promise<CommandResult> {
  return edit(options, (policy) => {
    changes.withdrawRoot(policy, options.rootEpoch);
    return [];
  });
}

export function activateRoot(options: RootOptions): Promise<CommandResult> {
  const change = (policy: PolicyDocument): string[] => {
    changes.activateRoot(policy, options.rootEpoch);
    const moved = changes.stayFields(policy).filter((field) => policy.get(field) === undefined);
    const ids = moved.map(([, id]) => id).join(', ');
    return moved.length === 0 ? [] : [`These applications do not stay, and follow the new root: ${ids}.`];
  };
  const check = (edits: readonly FileEdit[]): void => {
    const roots = edits.map(({ policy }) =>
      changes.partOf(policy, 'general').rootEpochs.slice(0, options.rootEpoch + 1),
    );
    if (new Set(roots.map((list) => JSON.stringify(list))).size > 1)
      throw changes.refused('the files register different roots');
  };
  return edit(options, change, { check });
}
