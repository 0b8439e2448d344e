// The vocabulary of the fleet commands. docs/reference/fleet-findings.md explains each code and remedy.
import { CommandError } from '../../lib/errors/command-error.ts';
import { withRemedies } from '../remedies.ts';

/**
 * The facts about a fleet, in the order in which they must be corrected. A fact with no finding is verified. The last four
 * stop no step: they say what is at risk, what was not checked, what else is worth knowing, and where a command has
 * stopped. Only notes let `status` succeed.
 */
export const FACTS = [
  'leak',
  'identity',
  'reach',
  'policy in force',
  'policy',
  'roots',
  'health',
  'plan',
  'applications',
  'upkeep',
  'risk',
  'unchecked',
  'note',
  'step',
] as const;

export type Fact = (typeof FACTS)[number];

/** The fact that each code contradicts or leaves unknown, and its remedy. */
export const CODES = {
  LEAK_OPEN: ['leak', 'run'],

  OTHER_MACHINE: ['identity', 'mend-address'],
  SAME_MACHINE: ['identity', 'mend-address'],
  LEAKED_ROOT: ['identity', 'mend-address'],
  OLD_COPY: ['identity', 'mend-address'],

  OLD_FLEET_FILE: ['reach', 'inspect'],
  NO_REPLICA: ['reach', 'add-replicas'],
  NEW_REPLICA: ['reach', 'run'],
  DOWN: ['reach', 'start'],
  ADMIN_PORT_FAILS: ['reach', 'mend-address'],
  UNUSABLE: ['reach', 'inspect'],
  WAITING_FOR_KEYS: ['reach', 'run'],
  KEYS_LOST: ['reach', 'restore'],
  NO_MACHINE_TO_RESTORE: ['reach', 'add-replicas'],

  REVISION_LOST: ['policy in force', 'recover-policy'],
  POLICY_BEHIND: ['policy in force', 'deliver-policy'],
  REVISION_MISSED: ['policy in force', 'inspect'],
  POLICY_DIFFERS: ['policy in force', 'merge-policy'],
  POLICY_SILENT: ['policy in force', 'start-policy'],
  POLICY_NOT_SHOWN: ['policy in force', 'without'],

  POLICIES_DIFFER: ['policy', 'inspect'],
  POLICY_WENT_BACK: ['policy', 'inspect'],
  POLICY_MISTAKE: ['policy', 'inspect'],
  RETIRED_KMS_ALLOWED: ['policy', 'run'],
  LEAKED_VERSION_ALLOWED: ['policy', 'run'],

  ROOT_MISSING: ['roots', 'run'],
  ROOT_NOWHERE: ['roots', 'inspect'],
  OLD_ROOT: ['roots', 'inspect'],

  NOT_READY: ['health', 'inspect'],
  EPOCHS: ['health', 'inspect'],
  OTHER_SETTINGS: ['health', 'add-replicas'],

  NOT_RETIRED: ['plan', 'run'],
  WINDOW_OPEN: ['plan', 'run'],
  NOT_OPEN: ['plan', 'run'],
  NAME_NOT_POINTED: ['plan', 'mend-address'],
  NOT_DELETED: ['plan', 'inspect'],
  OUTDATED: ['plan', 'add-replicas'],
  REPLACED: ['plan', 'remove-replica'],

  APPLICATIONS_STRANDED: ['applications', 'change-policy'],
  APPLICATIONS_ON_LEAKED_ROOT: ['applications', 'change-policy'],
  VERSION_FROM_BEFORE_LEAK: ['applications', 'run'],
  VERSIONS_UNKNOWN: ['applications', 'inspect'],
  VERSION_ON_LEAKED_ROOT: ['applications', 'run'],

  CLOCK: ['upkeep', 'set-clock'],
  LOG_WENT_BACK: ['upkeep', 'inspect'],
  WARNING: ['upkeep', 'inspect'],
  BACKUP_DUE: ['upkeep', 'run'],

  NO_BACKUP: ['risk', 'inspect'],
  CONTROL_NOT_SAVED: ['risk', 'run'],
  UNKNOWN_KMS: ['risk', 'without'],
  UNKNOWN_ENTRY: ['risk', 'inspect'],
  VALUE_FROM_BEFORE_LEAK: ['risk', 'inspect'],
  LEAKED_TOKEN: ['risk', 'add-replicas'],
  PEER_SILENT: ['risk', 'inspect'],
  DISK_FILLING: ['risk', 'inspect'],
  DISK_TOO_SMALL: ['risk', 'inspect'],

  NO_ADMIN_PORT: ['unchecked', 'without'],
  APPLICATIONS_UNKNOWN: ['unchecked', 'change-policy'],
  LOG_INCOMPLETE: ['unchecked', 'inspect'],
  POLICY_NOT_CHECKED: ['unchecked', 'without'],
  NOT_CHECKED: ['unchecked', 'inspect'],

  PINS_CHANGED: ['note', 'inspect'],
  NOTE: ['note', 'inspect'],

  ALLOW_KMS: ['step', 'change-policy'],
  REMOVE_KMS: ['step', 'change-policy'],
  REGISTER_ROOT: ['step', 'change-policy'],
  WITHDRAW_ROOT: ['step', 'change-policy'],
  ACTIVATE_ROOT: ['step', 'change-policy'],
  REPLACE_LEAKED_ROOT: ['step', 'change-policy'],
  SET_APP_EPOCH: ['step', 'change-policy'],
  MARK_APP_LEAK: ['step', 'change-policy'],
  ALLOW_VERSIONS: ['step', 'change-policy'],
  REVOKE_VERSIONS: ['step', 'change-policy'],
  VERSION_REVOKED: ['step', 'inspect'],
  CHANGE_CANCELLED: ['step', 'inspect'],
  PLATFORM_REFUSED: ['step', 'inspect'],
  PROOF_NEEDED: ['step', 'inspect'],
  NEXT_COMMAND: ['step', 'run'],
  TOO_FEW_REPLICAS: ['step', 'add-replicas'],
  OLD_MACHINES_LISTED: ['step', 'replace-replicas'],
  SPOILED_DISK: ['step', 'wipe'],
  LOG_NOT_SAVED: ['step', 'without'],
  ROOT_NOT_FETCHED: ['step', 'without'],
  STEP_FAILED: ['step', 'inspect'],
  NEW_ROOT_LOST: ['step', 'inspect'],
  TOKEN_KEYS_NOT_PUBLISHED: ['step', 'inspect'],
} as const satisfies Record<string, readonly [fact: Fact, remedy: string]>;

export type Code = keyof typeof CODES;

export interface Finding {
  readonly code: Code;
  /** The name of a replica, the id of an application, a root epoch or a path; "" for the whole fleet. */
  readonly subject: string;
  readonly remedy: (typeof CODES)[Code][1];
  /** The command that is the remedy, or that follows it. */
  readonly command?: string;
  /** For people; it may have several lines. */
  readonly text: string;
}

export const APPLY = 'dstack fleet apply';
export const BACKUP = 'dstack fleet backup';
/** The subject of POLICY_NOT_CHECKED. With `--without policy`, the operator checks such a policy by other means. */
export const POLICY = 'policy';
export const DEPLOY_AGAIN = 'see "Deploy a machine again" in docs/guides/disaster-recovery.md';

/**
 * Makes a finding with the remedy that CODES gives for its code.
 * @param subject the replica, application, root epoch or path that it concerns; "" for the whole fleet
 * @param command the command that the operator should run, if there is one
 */
export function finding(code: Code, subject: string, text: string | readonly string[], command?: string): Finding {
  const remedy = CODES[code][1];
  return {
    code,
    subject,
    remedy,
    ...(command !== undefined && { command }),
    text: withRemedies([text].flat().join('\n')),
  };
}

export const REPEAT = finding('NOTE', '', 'Then repeat this command.');

/** The fact that a finding concerns, such as 'identity' or 'roots'. A fact is a group of codes: see CODES. */
export const factOf = ({ code }: Finding): Fact => CODES[code][0];

/** Keeps the findings that concern one of these facts. */
export const about = (findings: readonly Finding[], ...facts: readonly Fact[]): Finding[] =>
  findings.filter((one) => facts.includes(factOf(one)));

export const linesOf = (findings: readonly Finding[]): string[] => findings.flatMap(({ text }) => text.split('\n'));

/** The text of a finding in one line. */
export const sentencesOf = (one: Finding): string => linesOf([one]).join(' ');

/**
 * Ends a command with an error, because these findings forbid its next step. The message is the heading and then their
 * texts.
 */
export class Stopped extends CommandError {
  readonly findings: readonly Finding[];

  constructor(code: CommandError['code'], findings: readonly Finding[], ...heading: readonly string[]) {
    super(code, [...heading, ...linesOf(findings)].join('\n'));
    this.findings = findings;
  }
}

/**
 * Makes the error with which a command refuses to go on because of one finding. It takes the arguments of `finding`.
 */
export const stoppedAt = (...found: Parameters<typeof finding>): Stopped => new Stopped('REFUSED', [finding(...found)]);

/** Ends a run at a step that only a person can take. */
export class PersonMustAct extends Error {
  readonly findings: readonly Finding[];

  constructor(...findings: readonly Finding[]) {
    super(linesOf(findings).join('\n'));
    this.findings = findings;
  }
}
