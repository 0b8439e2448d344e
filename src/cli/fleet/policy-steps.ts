import { allowKms, registerRoot } from '../policy/changes.js';
import type { PolicyDocument } from '../policy/document.js';
import { editPolicies, loadPolicy } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import type { Machine } from './machines.js';
import { lasting, PersonMustAct, type Run } from './run.js';
import { type Root, rootFile } from './trusted-roots.js';

export interface PolicyStep {
  /** The change as an order, for a person too. */
  readonly order: string;
  /** Changes nothing the second time. */
  readonly edit: (policy: PolicyDocument) => void;
  /** Names the replicas that do not follow the change yet. */
  readonly behind?: () => Promise<readonly string[]>;
}

/** Edits the policy files, if there are any, and waits for the replicas. @throws PersonMustAct */
export async function changePolicy({ fleet, say }: Run, { order, edit, behind }: PolicyStep): Promise<void> {
  const { policyFiles } = fleet;
  const isChanged = (path: string): boolean => {
    const policy = loadPolicy(path);
    const before = policy.text;
    edit(policy);
    return policy.text !== before;
  };
  if (policyFiles.some(isChanged)) {
    say(`Changing the policy: ${order}.`);
    await editPolicies(policyFiles, edit);
  }
  const names = behind === undefined ? [] : await lasting(behind);
  if (names.length === 0) return;
  throw new PersonMustAct(
    policyFiles.length === 0
      ? `Change the policy: ${order}.`
      : `Bring ${policyFiles.join(' and ')} to the policy service or the replicas. The change is: ${order}.`,
    `It is not in force yet on ${names.join(', ')}. Repeat this command when it is.`,
  );
}

export function listing({ name, measurement, osImage }: Machine): PolicyStep {
  return {
    order: `allow the KMS ${name}, with measurement ${measurement} and OS image ${osImage}`,
    edit: (policy) => measurement !== null && allowKms(policy, measurement, osImage ?? undefined),
  };
}

export function registration(fleet: FleetFile, epoch: number, root: Root): PolicyStep {
  return {
    order: `register root epoch ${epoch} from ${rootFile(fleet, epoch)}`,
    edit: (policy) => registerRoot(policy, epoch, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey }),
  };
}

export function policiesOf({ policyFiles }: FleetFile): ReturnType<PolicyDocument['review']>['parts'][] {
  return policyFiles.map((path) => loadPolicy(path).review().parts);
}

/** The measurements that the policy files allow for a KMS. */
export function listedMeasurements(fleet: FleetFile): readonly string[] {
  return policiesOf(fleet).flatMap(({ kms }) => [...(kms?.mrAggregated ?? [])]);
}

/** The newest root epoch that a policy file registers; -1 for none. */
export function newestRegistered(fleet: FleetFile): number {
  return Math.max(0, ...policiesOf(fleet).map(({ general }) => general?.rootEpochs.length ?? 0)) - 1;
}
