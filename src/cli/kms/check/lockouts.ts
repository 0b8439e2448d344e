// Which of the applications in the audit logs would a KMS with other settings refuse? Nothing here edits a policy, since
// a log may also show an intruder.
import { allowedPlatforms } from '../../../attestation/platform-rules.ts';
import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { type Platform, platformOf } from '../../../attestation/tee-variant.ts';
import { assertPassesGate, type ReleaseGates } from '../../../kms/authorization/release-gate.ts';
import { DEFAULT_PLATFORMS, platformDenialReasons } from '../../../kms/policy/file/platform-denial-reasons.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import type { ServedApp } from './past-releases.ts';

/**
 * The policy's answer for a machine's platform. It is `excluded` if the owner has shut that machine out already, and
 * `unnamed` if only the rule for an entry without platforms refuses it.
 */
export type Standing = 'admitted' | 'excluded' | 'unnamed';

export interface Lockout {
  readonly appId: string;
  /** One sentence for each cause, with its remedy. */
  readonly causes: readonly string[];
  /** The command that names the platforms on which it was served, if its entry lacks them. */
  readonly command: string | null;
}

/** A policy that the KMS cannot see into leaves the decision to the KMS's gates. */
export const UNKNOWN_POLICY = (): Standing => 'admitted';

export function standingIn(apps: NonNullable<PolicyParts['apps']>, machine: BootInfo): Standing {
  const entry = apps.get(machine.appId);
  if (typeof entry === 'string') return 'admitted';
  if (entry === undefined || entry.composeHashes.length === 0) return 'excluded';
  if (allowedPlatforms(entry) !== null)
    return platformDenialReasons(machine, entry).length > 0 ? 'excluded' : 'admitted';
  return DEFAULT_PLATFORMS.includes(platformOf(machine.teeVariant)) ? 'admitted' : 'unnamed';
}

/** @param without the ids of the applications that may be locked out */
export async function lockouts(
  apps: ReadonlyMap<string, ServedApp>,
  gates: ReleaseGates,
  standingOf: (machine: BootInfo) => Standing | Promise<Standing>,
  without: readonly string[],
): Promise<Lockout[]> {
  const found: Lockout[] = [];
  for (const [appId, { machines }] of apps) {
    if (without.includes(appId)) continue;
    const causes: string[] = [];
    const unnamed = new Set<Platform>();
    for (const machine of machines) {
      const standing = await standingOf(machine);
      if (standing === 'unnamed') unnamed.add(platformOf(machine.teeVariant));
      if (standing !== 'excluded' && !passesGate(machine, gates)) causes.push(gateCause(machine));
    }
    if (unnamed.size > 0)
      causes.push(
        `${appId} was served on ${[...unnamed].join(', ')}, and an entry without platforms admits only ${DEFAULT_PLATFORMS.join(' and ')}.`,
      );
    if (causes.length > 0)
      found.push({ appId, causes, command: unnamed.size > 0 ? allowCommand(appId, machines) : null });
  }
  return found;
}

function passesGate(machine: BootInfo, gates: ReleaseGates): boolean {
  try {
    assertPassesGate(machine, gates);
    return true;
  } catch (error) {
    if (error instanceof AppraisalError) return false;
    throw error;
  }
}

function gateCause({ appId, teeVariant, gcpProject }: BootInfo): string {
  const platform = platformOf(teeVariant);
  if (platform !== 'gcp-tdx')
    return `${appId} was served on ${platform}, whose setting core.…_key_release is off. If that machine is yours, turn it on.`;
  const project = gcpProject ? `project ${gcpProject}` : 'a project that the log does not name';
  return `${appId} was served on GCP in ${project}, and core.gcp_projects lacks it. If that machine is yours, add its project.`;
}

function allowCommand(appId: string, machines: readonly BootInfo[]): string {
  const platforms = new Set(machines.map(({ teeVariant }) => platformOf(teeVariant)));
  return `dstack policy allow --app-id ${appId} ${[...platforms].map((one) => `--platform ${one}`).join(' ')}`;
}

/** The lines that tell an operator of a lockout. @param command as it must be typed there */
export function lockoutLines({ appId, causes }: Lockout, command: string | null): string[] {
  return [
    ...causes,
    ...(command === null ? [] : [`If all those machines are yours, run \`${command}\`.`]),
    `The log may show an intruder, who then has the keys: see docs/guides/after-a-leak.md. To go on although those machines are refused, add --without ${appId}.`,
  ];
}

/** Names each application that got something for which a booted machine now needs a proof. */
export function proofNotices(apps: ReadonlyMap<string, ServedApp>): string[] {
  return [...apps].flatMap(([appId, { needsProofFor }]) =>
    needsProofFor.length > 0 ? `${appId} has got ${needsProofFor.join(', ')}` : [],
  );
}

export const PROOF_ADVICE =
  'A booted machine gets those only with a proof. Upgrade its agent or client first, or set insecureKeysWithoutProof in its entry: see "Keys need a proof" in CHANGELOG.md';
