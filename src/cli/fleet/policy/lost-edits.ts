// Lists the edits that an old copy of the policy lacks, as far as the fleet's folder and the replicas show them.
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { shellWord } from '../../shell-word.ts';
import type { Code, Finding } from '../finding.ts';
import { rootFile } from '../../shared/fleet-folder/paths.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { Picture, Store } from '../state/picture.ts';
import { serves } from '../state/replicas.ts';

/** Each of these names a revocation that the fleet's folder remembers, and that the policy lacks. */
const LOST_REVOCATIONS: readonly Code[] = ['RETIRED_KMS_ALLOWED', 'LEAKED_VERSION_ALLOWED'];

export const isLostRevocation = ({ code }: Finding): boolean => LOST_REVOCATIONS.includes(code);

export interface LostEdit {
  /** The report prints this after the words "The policy". An example is "allows the retired KMS kms-a". */
  readonly fault: string;
  readonly commands: readonly string[];
}

/** The revocations come first. Without the other edits, the replicas would stop serving once the policy is in force. */
export function lostEdits(picture: Picture, findings: readonly Finding[]): LostEdit[] {
  const { store } = picture;
  return [
    ...findings.filter(isLostRevocation).map(lostRevocation),
    ...(store === null ? [] : [...lostReplicas(picture, store), ...lostRoots(picture, store)]),
  ];
}

export function editLines(edits: readonly LostEdit[]): string[] {
  return edits.flatMap(({ fault, commands }) => [`  The policy ${fault}:`, ...commands.map((one) => `    ${one}`)]);
}

/** `mkdir` fails if somebody pastes the command again, so a second run replaces neither the kept file nor the repaired one. */
export function replaceFileCommand(path: string, source: string): string {
  const kept = shellWord(`${path}.before-repair-${new Date().toISOString().replaceAll(':', '')}`);
  return `mkdir ${kept} && cp ${shellWord(path)} ${kept} && cp ${shellWord(source)} ${shellWord(path)}`;
}

function lostRevocation({ code, subject, command = '' }: Finding): LostEdit {
  const what =
    code === 'RETIRED_KMS_ALLOWED' ? `the retired KMS ${subject}` : `a version of ${subject} from before a leak`;
  return { fault: `allows ${what}`, commands: [command] };
}

/** The measurement of an adopted replica is not verified, so it is never offered for the policy. */
function* lostReplicas({ replicas }: Picture, { path, parts: { kms } }: Store): Iterable<LostEdit> {
  for (const replica of replicas.filter(({ isAdopted }) => !isAdopted)) {
    const lacking = measurementsOf(replica).filter((one) => kms?.mrAggregated.includes(one) === false);
    if (lacking.length === 0) continue;
    yield {
      fault: `lacks the replica ${replica.name}. Unless that was revoked on purpose, allow it`,
      commands: [
        `dstack policy allow-kms --measurement ${lacking.join(' --measurement ')} --policy ${shellWord(path)}`,
      ],
    };
  }
}

/**
 * After the earlier edits, the policy lists the described replicas. Another maker of a root may be retired, so that
 * root rests on the verification that this folder has recorded.
 */
function verificationOption({ fleet, replicas, roots }: Picture, epoch: number): string {
  const maker = hex(aggregatedMeasurement(Buffer.from(roots[epoch]?.attestation ?? '', 'hex')));
  const isListed = replicas.some((one) => !one.isAdopted && measurementsOf(one).includes(maker));
  return isListed ? `--config ${shellWord(fleet.path)}` : '--insecure-unverified';
}

function* lostRoots(picture: Picture, { path, parts: { general } }: Store): Iterable<LostEdit> {
  const { fleet, replicas, firstSafeEpoch } = picture;
  const served = Math.max(0, ...replicas.filter(serves).map(({ rootEpoch }) => rootEpoch));
  if (general === null || general.currentRootEpoch >= served) return;
  const edit = (words: string): string => `dstack policy ${words} --policy ${shellWord(path)}`;
  const commands: string[] = [];
  for (let epoch = general.rootEpochs.length; epoch <= served; epoch++)
    commands.push(
      edit(
        `register-root ${shellWord(rootFile(fleet, epoch))} --root-epoch ${epoch} ${verificationOption(picture, epoch)}`,
      ),
    );
  // The activation follows these, so that this edit stays in the list until they have been run.
  const isLeaked = general.currentRootEpoch < firstSafeEpoch;
  if (isLeaked) commands.push(edit('move --all'));
  // That root is served already, so no disk gets another key, and the check of disks is skipped.
  commands.push(edit(`activate-root --root-epoch ${served} --fresh-disk`));
  yield {
    fault: `has root epoch ${general.currentRootEpoch} as the current one, but root epoch ${served} is served. Activating it again changes no disk`,
    commands,
  };
  if (served > firstSafeEpoch)
    yield {
      fault:
        'has lost the stays of a planned rotation. Let each application that has not moved stay, or its guests stop booting',
      commands: [edit('stay --app-id <its id> --root-epoch <the root epoch that it pins>')],
    };
  if (isLeaked)
    yield {
      fault: 'may have lost its list of leaked versions. Restore that last, when the policy is in force again',
      commands: ['dstack fleet rotate --leaked --revoke'],
    };
}
