// The policy in a store, which is the file or the database that fleet.toml names. A change is one edit of it.
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import {
  activateRoot,
  allowKms,
  endStays,
  markLeaked,
  partOf,
  registerRoot,
  revokeKms,
  revokeLeakedVersions,
  setAppEpoch,
  stayAll,
  withdrawRoot,
} from '../../policy/changes.ts';
import type { PolicyDocument } from '../../policy/document.ts';
import { editPolicy, loadPolicy } from '../../policy/edit.ts';
import { assertNoSharedEnclaveImage } from '../../policy/enclave-images.ts';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { namesPlatforms } from '../../shared/project/platforms.ts';
import type { Run } from '../run.ts';
import { demandPolicyInForce } from '../state/demand.ts';
import { finding } from '../finding.ts';
import { demandPlatformAllowed } from '../machines/platforms.ts';
import { type Change, type Edit, type EditOf, inWords, removesVersions, withValues } from './change.ts';
import { demandKmssKnown } from './known-kmss.ts';
import { NO_VERSIONS, type Policy, type PolicyView, type Progress } from './policy.ts';
import { replicasBehind } from './replicas-behind.ts';
import { allowVersion, idOfName, removeVersions } from './store-apps.ts';

export function storePolicy(run: Run, place: string): Policy {
  return {
    read: () => read(place),
    findApp: (name) => findApp(run.fleet, place, name),
    propose: (change) => propose(run, place, change),
  };
}

async function findApp(fleet: FleetFile, place: string, name: string): Promise<string | null> {
  const id = idOfName(fleet, name);
  return (await loadPolicy(place)).apps(id).length > 0 ? id : null;
}

async function read(place: string): Promise<PolicyView> {
  const { general, kms, apps } = (await loadPolicy(place)).review().parts;
  return {
    roots: general && { current: general.currentRootEpoch, keys: general.rootEpochs.map((one) => one.k256Pubkey) },
    kmss: kms && kms.mrAggregated.map((measurement) => ({ measurement, isInForce: true })),
    changes: [],
    versions: new Map(
      [...(apps ?? [])].flatMap(([id, entry]) =>
        typeof entry === 'string'
          ? []
          : [[id, { ...NO_VERSIONS, listed: entry.composeHashes, osImages: entry.osImages }]],
      ),
    ),
    osImages: general?.osImages ?? [],
    kmsDevices: [],
    foreignOperations: [],
    hasApplications: Boolean(apps?.size),
    doubts: [],
    isComplete: general !== null && kms !== null,
    canStay: true,
  };
}

async function propose(run: Run, place: string, change: Change): Promise<Progress> {
  const { fleet } = run;
  const { edits } = change;
  const isRevoking = edits.length > 0 && edits.every(removesVersions);
  for (const edit of edits) if (edit.kind === 'allow-kms') await demandPlatformAllowed(fleet, edit);
  await save(run, place, edits, isRevoking);
  const behind = isRevoking ? await replicasBehind(fleet.path, place) : [];
  const created = new Map(
    edits.flatMap((edit) => (edit.kind === 'create-app' ? [[edit.name, idOfName(fleet, edit.name)]] : [])),
  );
  if (behind.length === 0) return { wait: null, done: edits, created };
  const text = [
    `Waiting for you: the request to ${inWords(edits)} is saved, but not known to be in force:`,
    ...behind.map(({ replica, reason }) => `  ${replica}: ${reason}`),
    `Start each replica that is down, and check that the policy service runs and reads ${place} itself.`,
  ];
  return { wait: { ...finding(change.code, change.subject, text), who: 'you' }, done: [], created };
}

/**
 * @param isRevoking true to save the edits whatever the state of the replicas
 * @throws what `demandPolicyInForce` throws, before anything is changed
 */
async function save(run: Run, place: string, edits: readonly Edit[], isRevoking: boolean): Promise<void> {
  const { fleet, say } = run;
  const trial = await loadPolicy(place);
  const before = trial.text;
  const notes = makeAll(fleet, trial, edits);
  if (trial.text === before) return;
  const { warning = null } = isRevoking ? {} : await demandPolicyInForce(run);
  if (warning !== null) say(warning);
  say(`Changing the policy: ${withValues(edits)}.`);
  await editPolicy(place, (policy) => void makeAll(fleet, policy, edits));
  for (const note of notes) say(note);
}

/** The check of enclave images reads every entry, so all versions that are allowed in a row share one. */
function makeAll(fleet: FleetFile, policy: PolicyDocument, edits: readonly Edit[]): string[] {
  const notes: string[] = [];
  let beforeVersions: PolicyParts | null = null;
  for (const [at, edit] of edits.entries()) {
    if (edit.kind === 'allow-version') beforeVersions ??= policy.review().parts;
    notes.push(...(make(fleet, policy, edit) ?? []));
    if (beforeVersions === null || edits[at + 1]?.kind === 'allow-version') continue;
    assertNoSharedEnclaveImage(beforeVersions, policy.review().parts);
    beforeVersions = null;
  }
  return notes;
}

/** Returns a note on each thing that the edit has added besides what its words say. */
function make(fleet: FleetFile, policy: PolicyDocument, edit: Edit): string[] | void {
  switch (edit.kind) {
    case 'allow-kms':
      return allowMachine(fleet, policy, edit);
    case 'remove-kms':
      return edit.measurements.forEach((one) => revokeKms(policy, one));
    case 'remove-other-kmss':
      return allowedKmss(policy).forEach((one) => edit.kept.includes(one) || revokeKms(policy, one));
    case 'register-root':
      return registerRoot(policy, edit.epoch, edit.root);
    case 'activate-root':
      if (currentRootEpoch(policy) < edit.epoch) demandKmssKnown(fleet, edit, allowedKmss(policy));
      // From now on the new root itself records the leak.
      if ((partOf(policy, 'general').leakedRootEpoch ?? Infinity) < edit.epoch)
        policy.set(['leakedRootEpoch'], undefined);
      return activateRoot(policy, edit.epoch);
    case 'mark-root-leak':
      return policy.set(['leakedRootEpoch'], edit.epoch);
    case 'withdraw-root':
      return withdrawRoot(policy, edit.epoch);
    case 'stay-all':
      return stayAll(policy, edit.except);
    case 'end-stays':
      // A repeated run keeps the stays that were added after the activation. The operator uses them to save data.
      if (currentRootEpoch(policy) === edit.epoch) return;
      endStays(policy);
      // Another workstation may have prepared a root on the old machines since.
      return withdrawRoot(policy, edit.epoch);
    case 'set-app-epoch':
      return setAppEpoch(policy, edit.appId, edit.epoch);
    case 'mark-app-leak':
      return markLeaked(policy, edit.appId, edit.epoch, edit.served);
    case 'remove-leaked-versions':
      return policy.apps().forEach((entry) => policy.removeAll([...entry, 'composeHashes'], new Set(edit.versions)));
    case 'revoke-versions':
      return revokeLeakedVersions(policy, edit.versions);
    case 'allow-version':
      return allowVersion(fleet, policy, edit);
    case 'remove-version':
    case 'remove-other-versions':
      return removeVersions(policy, edit);
    case 'allow-device':
    case 'carry-over':
    case 'create-app':
    case 'accept-ownership':
    case 'raise-delay':
      return;
  }
}

const allowedKmss = (policy: PolicyDocument): readonly string[] => policy.excerpt().kms?.mrAggregated ?? [];
const currentRootEpoch = (policy: PolicyDocument): number => policy.excerpt().general?.currentRootEpoch ?? 0;

/**
 * With a fleet's first machine, a new policy also gets a revision and the KMSs' platforms. It gets those only while it
 * names no KMS and no platform, since a later restriction could shut out a KMS that runs.
 */
function allowMachine(fleet: FleetFile, policy: PolicyDocument, edit: EditOf<'allow-kms'>): string[] {
  const { measurements, osImage, firstPlatforms } = edit;
  const kms = partOf(policy, 'kms');
  const platforms = kms.mrAggregated.length > 0 || namesPlatforms(kms) ? null : firstPlatforms;
  const notes: string[] = [];
  if (firstPlatforms !== null && policy.number === 0 && policy.get(['kms']) === undefined) {
    policy.set(['revision'], 1);
    notes.push(
      `Note: the policy now has a revision. After each edit by hand, run \`dstack policy renumber ${policyOptions(fleet)}\`.`,
    );
  }
  for (const measurement of measurements) allowKms(policy, measurement, osImage);
  if (platforms === null) return notes;
  policy.set(['kms', 'platforms'], [...platforms]);
  return hasDatabase(fleet) ? notes : [...notes, `Note: the policy now allows KMSs only on ${platforms.join(', ')}.`];
}
