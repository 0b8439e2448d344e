import { z } from 'zod';
import { allowedPlatforms } from '../../attestation/platform-rules.ts';
import { readJsonFile } from '../../lib/config/json-file.ts';
import { hexText } from '../../lib/config/values.ts';
import type { CommandResult } from '../command-result.ts';
import { namesPlatforms } from '../shared/project/platforms.ts';
import { attestationIn, demandListedMaker } from '../shared/evidence/listed-maker.ts';
import type { RootEvidenceOptions } from '../shared/evidence/root-options.ts';
import * as changes from './changes.ts';
import { editKeys } from './new-keys.ts';
import { editRevoking } from './revocation.ts';
import { announcedPlace, kmsSettingsOf, type PolicyOptions, usage } from './options.ts';
import { edit, type EditResult } from './run-edit.ts';
import type { PolicyDocument } from './document.ts';
import { type FileEdit, loadPolicy } from './edit.ts';
import { addPlatforms, changeWarnings, rulesOfOptions } from './platforms.ts';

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

export function revokeKms(options: KmsOptions): Promise<EditResult> {
  return editRevoking(options, {
    named: options.measurement,
    remove(policy) {
      const listed = options.measurement.filter((one) => policy.lists(['kms', 'mrAggregated'], one));
      for (const measurement of options.measurement) changes.revokeKms(policy, measurement);
      return listed;
    },
    note: 'A revoked KMS keeps the root keys that it has.',
  });
}

export async function registerRoot(
  file: string,
  options: RootOptions & RootEvidenceOptions & { readonly config?: string },
): Promise<CommandResult> {
  const { json, conflicts } = readJsonFile(file);
  const root = rootFile.safeParse(json).data;
  if (root === undefined || conflicts.length > 0)
    throw usage(`${file} must have one ca_pubkey and one k256_pubkey, as the output of a bootstrap or a new root has`);
  const epoch = root.epochs.find((listed) => listed.k256_pubkey === root.k256_pubkey)?.epoch;
  if (epoch !== undefined && epoch !== options.rootEpoch)
    throw changes.refused(`${file} has the keys of root epoch ${epoch}`);
  const register = (policy: PolicyDocument): string[] => {
    changes.registerRoot(policy, options.rootEpoch, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey });
    return [];
  };
  // A policy that has this root already needs no evidence, so that the command can be repeated once its maker is retired.
  const place = announcedPlace(options);
  const present = await loadPolicy(place);
  const before = present.text;
  register(present);
  if (present.text !== before)
    await demandListedMaker(
      { ...root, attestation: attestationIn(json) },
      options.config ?? kmsSettingsOf(place),
      options,
      (maker) => present.lists(['kms', 'mrAggregated'], maker),
    );
  return edit({ ...options, policy: place }, register);
}

export function withdrawRoot(options: RootOptions): Promise<EditResult> {
  const { rootEpoch } = options;
  const name = `root epoch ${rootEpoch}`;
  return editRevoking(options, {
    named: [name],
    remove(policy) {
      const isRegistered = rootEpoch < changes.partOf(policy, 'general').rootEpochs.length;
      changes.withdrawRoot(policy, rootEpoch);
      return isRegistered ? [name] : [];
    },
    lack: () => `the policy has no ${name}`,
  });
}

export function activateRoot(options: RootOptions): Promise<CommandResult> {
  const change = (policy: PolicyDocument): string[] => {
    changes.activateRoot(policy, options.rootEpoch);
    const moved = changes.stayFields(policy).filter((field) => policy.get(field) === undefined);
    const ids = moved.map(([, id]) => id).join(', ');
    return moved.length === 0 ? [] : [`These applications do not stay, and follow the new root: ${ids}.`];
  };
  return editKeys(options, change, 'Keep the applications on their root with `dstack policy stay`');
}
