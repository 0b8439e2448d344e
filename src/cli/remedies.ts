// The remedy for each diagnostic of a KMS. docs/reference/refusals.md has a table of them, which `npm run gen` writes.
import {
  type Diagnostic,
  type DiagnosticCode,
  FACTS,
  type Facts,
  replaceDiagnostics,
} from '../lib/errors/diagnostic.ts';
import { HIGHEST_GUIDE, RECOVERY_GUIDE, renumberCommand } from './policy-recovery.ts';
import { shellWord } from './shell-word.ts';

const BY_HAND = 'docs/reference/rotation-by-hand.md';
const ROLLBACK_STEPS = `${BY_HAND}#going-back-on-purpose`;
const NEWEST_POLICY = 'give every replica the newest policy';
const FETCH = 'run `dstack kms epochs fetch <url of a replica that has it>`';
const BACK_UP = 'run `dstack kms backup --output <file>`';
const UNLESS_THIEF = 'After a leak, fetch a root only to a machine to which the thief never had access';
const RECORD_LEAK = `If a newer policy has the record, put the application's whole entry back from it. Otherwise record the leak with \`dstack policy leaked\`, as in ${BY_HAND}#one-application`;
const WITHOUT_STAY =
  'stop their guests and the gateway, and deploy all with the new pin after the activation, or withdraw the root';
const KEEP_ONE_ROOT =
  'check that this URL leads to a replica of your KMS. If it does, no policy can make both serve that epoch, and you must replace the replicas of one root, as in docs/guides/adding-a-replica.md. First copy the data out of the applications that have keys from that root';

const withdraw = (epoch: string): string =>
  `To withdraw that root, run \`dstack policy withdraw-root --root-epoch ${epoch} --policy <file>\`. For a contract, see ${BY_HAND}#if-something-goes-wrong`;

const confirmAppEpoch = (appId: string, epoch: string): string =>
  `confirm it with \`dstack kms epochs rollback --app-id ${appId} --app-epoch ${epoch}\` while the KMS runs`;

/** A contract names only its first reason. This command finds all that it lacks, and knows the owners. */
function registerOnChain(machine: string, asked: Readonly<Record<string, string>>): string {
  const flags = Object.entries(asked).flatMap(([flag, epoch]) => (epoch === '' ? [] : `${flag} ${epoch}`));
  const note = flags.length === 0 ? '' : `. Add \`${flags.join(' ')}\` if it may have the keys that it asked for`;
  return `run \`dstack chain register --config kms.toml ${machine} <id of your device>\` for the transactions${note}`;
}

/** A remedy in lower case follows the message after a colon, and any other is a sentence of its own. */
const REMEDIES: { readonly [Code in DiagnosticCode]: (facts: Facts<Code>) => string } = {
  APP_EPOCH_NOT_NAMED: () =>
    `If you mean to go back, and those keys never leaked, change the policy first, as in ${ROLLBACK_STEPS}`,
  APP_EPOCH_WENT_BACK: ({ app_id, app_epoch }) =>
    `put the newest policy back. Only if you went back on purpose, ${confirmAppEpoch(app_id, app_epoch)}`,
  APP_STRANDED_BY_CONTRACT: () => `A contract cannot let an application stay on its root: ${WITHOUT_STAY}`,
  APP_STRANDED_BY_FILE: () => 'Let them stay on their root first: run `dstack policy stay --policy <file>`',
  APP_STRANDED_BY_SERVICE: () =>
    `First run \`dstack policy stay --policy <file>\` on the file of our policy service, or have yours send appRootEpoch and oldestRootEpoch. Upstream's services cannot express such a stay: with those, ${WITHOUT_STAY}`,
  BACKUP_MISSING: () => BACK_UP,
  BACKUP_SETTING_CHANGED: () => `restart the KMS, and ${BACK_UP}`,
  CHAIN_CA_CHANGED: () => 'Follow "When a provider changes its CA" in docs/guides/on-chain-policy.md',
  CHAIN_CA_NOT_PINNED: () => 'See "Pin their CAs" in docs/guides/on-chain-policy.md',
  CHAIN_HEAD_UNREAD: () => "Test the chain's endpoints with `dstack kms check`",
  CHAIN_LACKS_APP: ({ root_epoch, app_epoch }) =>
    registerOnChain(
      '--app-id <id of your application> --compose-hash <compose hash that you computed> --os-image <hash of your image> --device',
      { '--root-epoch': root_epoch, '--app-epoch': app_epoch },
    ),
  CHAIN_LACKS_KMS: ({ root_epoch }) =>
    registerOnChain('--mr-aggregated <measurement that you computed> --os-image <hash of your image> --kms-device', {
      '--root-epoch': root_epoch,
    }),
  DATABASE_CERTIFICATE_ENDS: () =>
    "renew it as docs/guides/renewals.md says, and see the policy service's log for the server",
  DEVICE_NOT_LISTED: () => 'The steps are in docs/guides/host-maintenance.md#a-machine-on-another-host',
  ENV_NOT_SEALED: () => 'encrypt it with `dstack env seal`',
  FIRMWARE_OLD_UNDER_APP: () => 'update its firmware, but first see in docs/reference/hosts.md which disks that locks',
  FIRMWARE_OLD_UNDER_KMS: () => 'follow docs/guides/host-maintenance.md',
  FIRST_ROOT_NOT_REGISTERED: () =>
    `register root epoch 0 before rotating. The commands are in ${BY_HAND}#1-register-the-root-in-use`,
  HANDOVER_WINDOW_CLOSED: () => 'run `dstack kms handover` on it',
  LEAK_FORGOTTEN: () => `Unless that was a false alarm, put the leak record back into the policy now. ${RECORD_LEAK}`,
  LEAK_KNOWN_TO_PEER: () =>
    `add that leak record to the policy. ${RECORD_LEAK}. Only if those keys never leaked, repeat this command with --false-alarm`,
  LEAK_NOT_CONFIRMED: () =>
    [
      'Allow no version from before the leak, and repeat this check when a replica answers at that URL. A URL that leads to this KMS or to another peer confirms nothing',
      'If that replica is retired, remove its URL from core.audit.peers',
      'In a fleet, you cannot remove that URL, so this message remains. There, record each leak once with `dstack fleet rotate --leaked --app <id>`, which reads the logs of retired replicas',
      'Do not record the same leak again, since that also blocks the versions that you have allowed since',
    ].join('. '),
  LEAK_RECORD_MISSING: ({ app_id, app_epoch, unused_app_epoch: unused }) =>
    `If a newer policy has the record, put the application's whole entry back from it. Otherwise run \`dstack policy leaked --app-id ${app_id} --to ${unused} --policy <file>\`, or make that edit in your policy service. That edit blocks all the application's versions so far, and gives it app epoch ${unused}, the first that is unused as far as this KMS knows. Only if the keys never leaked, ${confirmAppEpoch(app_id, app_epoch)}`,
  MORE_EPOCH_PROBLEMS: () => '`dstack kms epochs` lists them',
  NEW_ROOT_NOT_VERIFIED: () =>
    'Download bootstrap.json, and run `dstack verify bootstrap.json --online --expect expect.json --accept root-keys` with the expect.json that `dstack init` wrote for this KMS. On SEV-SNP add `--sev-snp-tcb-requirements minimum.json`, and on NitroTPM `--accept nitro-tpm`. Go on only if it says GENUINE',
  NEXT_ROOT_REGISTERED: ({ root_epoch }) =>
    `fetch and activate it, as in steps 4 to 6 of ${BY_HAND}#the-root, or withdraw it. ${withdraw(root_epoch)}`,
  NEXT_ROOT_REGISTERED_AFTER_LEAK: ({ root_epoch }) =>
    `If that root was made for this leak, go on with step 4 of ${BY_HAND}#the-root. Otherwise it has leaked too: withdraw it from the policy, and repeat this step. If the policy cannot withdraw it, or a replica has served it, first bring it to every replica, let all applications stay, and activate it. ${withdraw(root_epoch)}`,
  NEXT_ROOT_SERVED_AFTER_LEAK: ({ root_epoch }) =>
    `That root must become current first: register it again if the policy lacks it, add a stay to the policy for all applications with \`dstack policy stay --policy <file>\`, activate that root again with \`dstack policy activate-root --root-epoch ${root_epoch} --policy <file>\`, and then repeat this step. Once the new root is active, end those stays with \`dstack policy move --all --fresh-disk --policy <file>\`, since they keep the applications on a leaked root`,
  ONBOARDING_OVER: () => 'To try Onboard on a new KMS, stop any development system, and run `dstack dev --onboard`',
  PEER_AHEAD_OF_POLICY: () =>
    `${NEWEST_POLICY}. Never go back to keys that have leaked. If you mean to go back to other keys, run \`dstack kms epochs rollback --app-id <id> --app-epoch <the epoch that the policy names>\` on that replica. If that replica is gone or has nothing to confirm, run that rollback command on this KMS`,
  PEER_DIFFERS: () => 'follow docs/guides/operations.md#replicas-that-differ',
  PEER_LACKS_LATER_ROOT: () => `${NEWEST_POLICY}, and ${FETCH} there`,
  PEER_LACKS_NEXT_ROOT: () => `${FETCH} there. ${UNLESS_THIEF}`,
  PEER_LOST_AUDIT_RECORDS: () => 'allow no version from before the leak, and see `dstack kms acknowledge`',
  PEER_NOT_OF_THIS_ROOT: () => 'compare `dstack kms epochs` on both replicas',
  PEER_ON_LEAKED_ROOT: () =>
    `replace that replica with a new machine, as in docs/guides/adding-a-replica.md. Only if the thief never had access to the old machine, you can instead ${NEWEST_POLICY}, and ${FETCH} on that machine`,
  PEER_OTHER_APP_EPOCH: () =>
    `${NEWEST_POLICY}. Never go back to keys that have leaked. If you mean to go back to other keys, or to let the application stay on an earlier root, confirm that on each replica, as in ${BY_HAND}#going-back`,
  PEER_OTHER_HOLDERS: () => 'replace or stop the replicas whose setting is outdated, and back up again',
  PEER_OTHER_LEAK: () =>
    `put the leak record that covers more app epochs into the newest policy, and give that to every replica. Only if the keys never leaked, confirm the rollback on each replica instead, as in ${ROLLBACK_STEPS}`,
  PEER_OTHER_ROOT: () => KEEP_ONE_ROOT,
  PEER_OTHER_ROOT_AFTER_LEAK: () => `${KEEP_ONE_ROOT}. Never keep a root that has leaked`,
  PEER_OTHER_ROOT_EPOCH: () =>
    `give every replica the same policy, which is normally the newest. Only if you mean to go back to the earlier root, confirm that rollback on each replica, as in ${ROLLBACK_STEPS}`,
  // A rollback would bring the leaked keys back.
  PEER_OTHER_ROOT_EPOCH_AFTER_LEAK: () => NEWEST_POLICY,
  PEER_SERVED_NEXT_ROOT: ({ url }) =>
    `register that root as in step 3 of ${BY_HAND}#the-root, and then run \`dstack kms epochs fetch ${shellWord(url)}\` here`,
  PEER_SERVES_MISSING_ROOT: () => `${NEWEST_POLICY}, and ${FETCH} here. ${UNLESS_THIEF}`,
  PLATFORM_NOT_NAMED: () => 'If the application runs there, name its platforms with `dstack policy allow --platform`',
  POLICY_LACKS_HIGHEST_REVISION: ({ revision }) => `Put it back, or follow ${HIGHEST_GUIDE} with ${revision}`,
  // Only `fleet status` sees all who remember a revision, and the backups.
  POLICY_LACKS_REVISION: ({ revision }) =>
    `Run \`dstack fleet status\`, which looks for a backup with that revision, and take the steps that it prints. Without a fleet, follow ${RECOVERY_GUIDE}: make a draft from the newest copy, and repeat in that draft every edit that it lacks, both up to revision ${revision} and since the restore, revocations above all. Only then put the draft in the policy's place, and run \`${renumberCommand(revision)}\`. If nothing was restored, and you have edited the newest policy by hand, that command is enough`,
  POLICY_SERVICE_WENT_BACK: () => 'run `dstack fleet status`, or see its log',
  RESTORE_AWAITED: () =>
    'Each holder sets ROOT to the root public key from their own records, and MR to the measurement that they computed. Then they run `dstack kms restore <address of the KMS> --backup backup.json --identity holder.key --expected-root "${ROOT:?}" --measurement "${MR:?}"` on their own machine. On SEV-SNP they add `--sev-snp-tcb-requirements minimum.json`, and for a simulated KMS `--collateral "${DSTACK_DEV_DIR:-.}/collateral.json" --root "${DSTACK_DEV_DIR:-.}/tdx-root.pem"`. The steps are in docs/guides/disaster-recovery.md',
  RETENTION_CLOCK_UNCONFIRMED: () => 'if the clock is right, run `dstack kms acknowledge --clock`',
  ROOT_CONFLICT: () =>
    'register the served root again, in place of that one. To see the served root, run `dstack kms epochs` on a replica that still holds it',
  ROOT_DAMAGED: () =>
    'copy that folder from another replica, or from a copy of this key directory. If you cannot, keep this directory, since it may have the only copy of a later root and of the audit log, and see docs/guides/disaster-recovery.md',
  ROOT_DIFFERS_AFTER_LEAK: () =>
    `If it is older, the thief may have it: register the held one. If it is newer, ${FETCH}`,
  ROOT_EPOCH_NOT_NAMED: () =>
    `change the policy first. For a stay, leave the current root as it is. The steps are in ${BY_HAND}#going-back`,
  ROOT_MISSING: () => FETCH,
  ROOT_NOT_CHOSEN: () =>
    'To give up a root that was never active, register the one before it, start, and run `dstack kms epochs discard`',
  ROOT_STILL_REGISTERED: ({ root_epoch }) => `withdraw it from the policy first. ${withdraw(root_epoch)}`,
  ROOT_WENT_BACK: ({ root_epoch }) =>
    `put the newest policy back, since an old copy may lack revocations. Only if you went back on purpose, confirm it with \`dstack kms epochs rollback --root-epoch ${root_epoch}\` while the KMS runs. That stops the applications that use the later root, so first read ${ROLLBACK_STEPS}`,
  ROOT_WENT_BACK_TO_LEAK: () => 'put the newest policy back',
  SEALING_KEY_LEAKED: () =>
    'the operator of the KMS sees which with `dstack kms epochs`. Seal once it is replaced, and pin the new root if there is one',
  SEALING_KEY_SUPERSEDED: () => 'try again, and if this lasts, have the operator of the KMS run `dstack kms epochs`',
  // A KMS that simulates its own machine has no compose file, so there is no code that a verdict could expect.
  SIMULATED_ROOT_NOT_VERIFIED: () =>
    'Download bootstrap.json, start the KMS, and load the env file that the development system prints. Then run `dstack verify bootstrap.json --collateral "${DSTACK_DEV_DIR:-.}/collateral.json" --root "${DSTACK_DEV_DIR:-.}/tdx-root.pem" --accept simulated,root-keys,any-application,any-os-image` beside the download. It says SIMULATED',
  SNP_MINIMUM_MISSING: () => 'see docs/guides/sev-snp.md',
  STAY_NOT_CONFIRMED: ({ root_epoch: named, served_root_epoch: served }) =>
    `undo that stay, or confirm it with \`dstack kms epochs rollback --root-epoch ${named}\`. If root epoch ${named} has leaked, undo the stay, since no machine boots under that root. Before you confirm it, give each guest and gateway that pins root epoch ${served} a KMS host name that begins with "root-${served}.", and restart it. The steps for confirming are in ${BY_HAND}#if-you-forgot-the-stay`,
};

const isKnown = (code: string): code is DiagnosticCode => Object.hasOwn(FACTS, code);

/** null for a code that this program does not know, and if a fact is missing. */
export function remedyOf({ code, facts }: Diagnostic): string | null {
  if (!isKnown(code) || !FACTS[code].every((name) => Object.hasOwn(facts, name))) return null;
  return REMEDIES[code](facts as Facts<DiagnosticCode>);
}

/** Puts its remedy in the place of each diagnostic. An unknown one, and all other text, stays as the KMS sent it. */
export function withRemedies(text: string): string {
  return replaceDiagnostics(text, (diagnostic) => {
    const remedy = remedyOf(diagnostic);
    return remedy === null ? null : `${/^[A-Z]/.test(remedy) ? '.' : ':'} ${remedy}`;
  });
}
