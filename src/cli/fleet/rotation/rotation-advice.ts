// The words of a planned rotation. An application is stranded if it would lose its keys at the activation.
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { allowAdvice } from '../apps/versions.ts';
import { finding, type Finding, PersonMustAct } from '../finding.ts';
import { unknownMeasurements } from '../judge/policy.ts';
import { everyReplica } from '../state/demand.ts';
import type { Picture } from '../state/picture.ts';
import type { TokenKeys } from './token-keys.ts';

const ACTIVATE = 'dstack fleet rotate --activate';

const NO_STAYS =
  'A contract cannot let an application stay on its root. Have the activation sent only if you accept that: see "Without a stay" in docs/guides/rotating-keys.md.';

/** Said before a planned rotation of the root or of an application. */
export const EARLIER_KEYS =
  'Note: upstream\'s agent gets no earlier keys, since it sends no proof. If an application must read its earlier data through that agent, see "Guests of upstream dstack" in docs/guides/rotating-keys.md.';

/** A root that is registered, held by every replica and backed up, and is not active yet. */
export interface PreparedRoot {
  readonly epoch: number;
  readonly picture: Picture;
  /** Since when every replica has published its CA, in milliseconds by their clock. */
  readonly heldSince: number;
  readonly backupAdvice: string;
  readonly tokenKeys: TokenKeys | null;
  /** The findings about applications that would or may lose their keys at the activation. */
  readonly stranded: readonly Finding[];
}

/** Where nothing can stay, no edit would end these findings. The signers decide then, and get them with the change. */
export const risksOf = ({ stranded }: PreparedRoot): Finding[] =>
  stranded.length === 0 ? [] : [...stranded, finding('NOTE', '', NO_STAYS)];

/**
 * Stops before the activation with the applications that would or may lose their keys. It also tells the operator how
 * to override that, by activating the root in the policy by hand.
 */
export function reportStranded(
  fleet: FleetFile,
  prepared: Omit<PreparedRoot, 'heldSince'>,
  activate: boolean,
): PersonMustAct {
  const { epoch, picture, stranded, backupAdvice, tokenKeys } = prepared;
  // The command makes its checks of token keys and unknown KMSs only when it activates the root itself.
  const unknownKmss = unknownMeasurements(picture).filter((one) => !picture.acknowledged.includes(one));
  const command = `The command that activates it in the policy is \`dstack policy activate-root --root-epoch ${epoch} ${policyOptions(fleet)}\`. It stops for machines that would not boot, unless you add --fresh-disk.`;
  const override = [
    backupAdvice,
    ...publishingAdvice(tokenKeys),
    ...unknownKmss.map(
      (measurement) =>
        `The policy also allows the KMS ${measurement}, which this folder does not know. It stops serving at the activation, unless it has root epoch ${epoch}.`,
    ),
    `To go on all the same, activate root epoch ${epoch} in the policy yourself. Then run \`${ACTIVATE}\`.`,
    'If applications use SPIFFE identities, let two minutes pass before that activation, so that their agents know the new CA.',
    ...(fleet.policy === null ? [] : [command]),
  ];
  // If it is merely unknown which applications are affected, as after the loss of a log, no stay can remove the
  // finding. The override is then the only way forward, so it is reported as a step and not as a note.
  const hasOnlyDoubts = stranded.every(({ code }) => code === 'APPLICATIONS_UNKNOWN');
  const stepCode = activate ? 'ACTIVATE_ROOT' : 'NEXT_COMMAND';
  return new PersonMustAct(...stranded, finding(hasOnlyDoubts ? stepCode : 'NOTE', String(epoch), override, ACTIVATE));
}

/** Says how the token keys of the next root are published, which must precede its activation. */
function publishingAdvice(tokenKeys: TokenKeys | null): string[] {
  if (tokenKeys === null) return [];
  return [
    `If Vault or a cloud verifies this KMS's tokens with a published copy of its keys, publish ${tokenKeys.folder} in place of that copy. Wait until they have fetched the new keys.`,
  ];
}

export function askForActivation({ epoch, picture, backupAdvice, tokenKeys }: PreparedRoot): Finding {
  const lines = [`${everyReplica(picture)} holds root epoch ${epoch}, and nothing uses it yet.`, backupAdvice];
  lines.push(...publishingAdvice(tokenKeys), ...allowAdvice(picture.fleet));
  return finding('NEXT_COMMAND', '', [...lines, `Then run \`${ACTIVATE}\`.`], ACTIVATE);
}
