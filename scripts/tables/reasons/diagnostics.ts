// When a service gives each diagnostic. The remedy is the one that the commands print.
import { remedyOf } from '../../../src/cli/remedies.ts';
import { type DiagnosticCode, FACTS } from '../../../src/lib/errors/diagnostic.ts';
import { code, table } from '../page.ts';

const STRANDED = 'The next activation of a root would strand applications';

const CAUSES: Readonly<Record<DiagnosticCode, string>> = {
  APP_EPOCH_NOT_NAMED: 'A rollback was confirmed to an app epoch that the policy does not name',
  APP_EPOCH_WENT_BACK: 'The policy names an earlier app epoch than the KMS has served',
  APP_STRANDED_BY_CONTRACT: `${STRANDED}, and the policy is a contract`,
  APP_STRANDED_BY_FILE: `${STRANDED}, and the policy is a file`,
  APP_STRANDED_BY_SERVICE: `${STRANDED}, and the policy is a service`,
  BACKUP_MISSING: 'A root is in no backup that was confirmed as stored',
  BACKUP_SETTING_CHANGED: '`core.backup` was edited after the KMS started',
  CHAIN_CA_CHANGED: 'The pinned CAs of a chain endpoint do not vouch for it',
  CHAIN_CA_NOT_PINNED: 'A chain endpoint has no pinned CA',
  CHAIN_HEAD_UNREAD: 'The KMS failed to read the newest block',
  CHAIN_LACKS_APP:
    'The contracts lack an entry for a refused application. An empty fact means that it asked for no epoch',
  CHAIN_LACKS_KMS: 'The contracts lack an entry for a refused KMS. An empty fact means that it asked for no epoch',
  DATABASE_CERTIFICATE_ENDS: "A certificate of the policy's database has ended, or ends soon",
  DEVICE_NOT_LISTED: 'The policy does not list the device, as after a move to another host',
  ENV_NOT_SEALED: 'A file that must be a sealed environment is plain text',
  FIRMWARE_OLD_UNDER_APP: 'A host of applications will be refused for its firmware',
  FIRMWARE_OLD_UNDER_KMS:
    'A host of a KMS will be refused for its firmware, and an update can lose that replica with its disk',
  FIRST_ROOT_NOT_REGISTERED: 'A new root was asked for, but the policy registers no root yet',
  HANDOVER_WINDOW_CLOSED: 'A KMS asked another one for the root keys, whose window is closed',
  LEAK_FORGOTTEN: 'A confirmed rollback has made the KMS forget a leak',
  LEAK_KNOWN_TO_PEER: 'A rollback is not confirmed, because another replica knows of a leak that the policy lacks',
  LEAK_NOT_CONFIRMED: 'A peer has not confirmed a leak, so it may still give out the leaked keys',
  LEAK_RECORD_MISSING: 'The policy lacks the record of a leak that the KMS knows of',
  MORE_EPOCH_PROBLEMS: 'A readiness check shows only the first of several problems',
  NEW_ROOT_NOT_VERIFIED: "Onboard's page shows a new root, which proves nothing",
  NEXT_ROOT_REGISTERED: 'A new root was asked for, but the next one is registered already',
  NEXT_ROOT_REGISTERED_AFTER_LEAK: 'A new root was asked for after a leak, but the next one is registered already',
  NEXT_ROOT_SERVED_AFTER_LEAK: 'A new root was asked for after a leak, but a later root was served before a rollback',
  ONBOARDING_OVER: 'A call of Onboard has reached a KMS that has its keys',
  PEER_AHEAD_OF_POLICY: 'A peer has reported an app epoch or a leak record that the policy of this KMS lacks',
  PEER_DIFFERS: 'A peer has another policy, other roots or other shared settings',
  PEER_LACKS_LATER_ROOT: 'A peer lacks the root that this KMS serves',
  PEER_LACKS_NEXT_ROOT: 'A peer lacks the root that awaits its activation',
  PEER_LOST_AUDIT_RECORDS: 'A peer has lost audit records, so a version with leaked keys might not be blocked',
  PEER_NOT_OF_THIS_ROOT: 'A replica has called under a root that this KMS does not hold, or that has leaked',
  PEER_ON_LEAKED_ROOT: 'A peer serves a root that has leaked',
  PEER_OTHER_APP_EPOCH: 'A peer serves another epoch of an application',
  PEER_OTHER_HOLDERS: 'A peer has other backup holders or another threshold',
  PEER_OTHER_LEAK: 'A peer has another leak record for an application',
  PEER_OTHER_ROOT: 'A peer holds another root for the same epoch',
  PEER_OTHER_ROOT_AFTER_LEAK: 'A peer holds another root for the same epoch, and a root has leaked',
  PEER_OTHER_ROOT_EPOCH: 'A peer serves another root epoch, although both hold the later root',
  PEER_OTHER_ROOT_EPOCH_AFTER_LEAK: 'A peer serves another root epoch, and the earlier root has leaked',
  PEER_SERVED_NEXT_ROOT: 'A peer has served a root as the next epoch already',
  PEER_SERVES_MISSING_ROOT: 'A peer serves a later root, which this KMS lacks',
  PLATFORM_NOT_NAMED: "An application's entry names no platforms, and the machine is on none of the default ones",
  POLICY_LACKS_HIGHEST_REVISION: 'The policy lacks a revision that was in force, and no revision can follow that one',
  POLICY_LACKS_REVISION: 'The policy lacks a revision that was in force',
  POLICY_SERVICE_WENT_BACK: 'The policy service refuses its policy, and does not say which revision that lacks',
  RESTORE_AWAITED: 'A KMS without keys can be restored from a backup',
  RETENTION_CLOCK_UNCONFIRMED: 'Audit retention does not follow the clock, which has jumped or whose record is damaged',
  ROOT_CONFLICT: 'The policy offers another root for an epoch that has been served',
  ROOT_DAMAGED: 'A folder in `epochs/` of the key directory lacks the root that was served',
  ROOT_DIFFERS_AFTER_LEAK: 'The registered root is not the one that the KMS holds since a leak',
  ROOT_EPOCH_NOT_NAMED: 'A rollback was confirmed to a root epoch that the policy does not name',
  ROOT_MISSING: 'The KMS lacks a registered root',
  ROOT_NOT_CHOSEN: 'The KMS holds several roots, and its policy does not say which is current',
  ROOT_STILL_REGISTERED: 'A root cannot be discarded while it is registered',
  ROOT_WENT_BACK: 'The policy names an earlier root epoch than the KMS has served',
  ROOT_WENT_BACK_TO_LEAK: 'The policy names an earlier root epoch, which has leaked',
  SEALING_KEY_LEAKED: 'The key for sealing is of a root or an app epoch that has leaked',
  SEALING_KEY_SUPERSEDED: 'Another replica has served a later app epoch than that of the key for sealing',
  SIMULATED_ROOT_NOT_VERIFIED: "Onboard's page shows a new root of a simulated KMS",
  SNP_MINIMUM_MISSING: 'Keys are released to SEV-SNP machines, but no minimum firmware is set',
  STAY_NOT_CONFIRMED: 'The policy lets an application stay on a root that the KMS has left',
};

/** Outside commands, names of facts become code, and paths of pages become links. */
function asMarkdown(text: string): string {
  return text.replaceAll(/`[^`]*`|<\w+>|docs\/[\w/-]+\.md(?:#[\w-]+)?/g, (found) => {
    if (found.startsWith('`')) return found;
    return found.startsWith('<') ? code(found) : `[${found.replace(/^.*\//, '')}](${found})`;
  });
}

function rowOf(name: DiagnosticCode): readonly string[] {
  const facts = Object.fromEntries(FACTS[name].map((fact) => [fact, `<${fact}>`]));
  const remedy = (remedyOf({ code: name, facts }) ?? '').replace(/^[a-z]/, (first) => first.toUpperCase());
  return [code(name), CAUSES[name], asMarkdown(remedy)];
}

export const diagnosticsTable = table(
  ['code', 'cause', 'remedy'],
  (Object.keys(CAUSES) as DiagnosticCode[]).map(rowOf),
);
