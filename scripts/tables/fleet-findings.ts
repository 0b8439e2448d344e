// What each finding of `dstack fleet` means. Its remedy comes from the code. No command needs these words.
import { type Code, CODES } from '../../src/cli/fleet/finding.ts';
import { assertListedOnce, code, codes, type Page, table } from './page.ts';

interface Row {
  readonly codes: readonly Code[];
  readonly text: string;
}

const PARTS: Readonly<Record<string, readonly Row[]>> = {
  state: [
    {
      codes: ['OTHER_MACHINE'],
      text: 'An address leads to another machine, the admin port is not that of the KMS at `url`, or the root is unknown. On Google Cloud, it also means that the evidence of a machine was refused.',
    },
    {
      codes: ['SAME_MACHINE'],
      text: 'Two entries are one machine.',
    },
    {
      codes: ['LEAKED_ROOT'],
      text: 'A replica serves a root from before a leak. The thief may answer at its address.',
    },
    {
      codes: ['OLD_COPY'],
      text: 'Neither a replica nor its policy knows of a root that was served. Its address may lead to an old copy. If you have withdrawn that root after a rollback, and no replica holds it, delete its `roots/<n>.pem`.',
    },
    {
      codes: ['OLD_FLEET_FILE'],
      text: "`fleet.toml` seems to be an old copy, so put the newest one back. It has a holder's key from before a leak that was replaced since, and such a key can never come back. Or it lists a retired machine with that machine's replaced holders, or with any replaced value from before a leak. If you want those values all the same, give the entry a new name.",
    },
    {
      codes: ['NO_REPLICA'],
      text: 'The file lists none, or all are left out.',
    },
    {
      codes: ['NEW_REPLICA', 'WAITING_FOR_KEYS'],
      text: 'A machine is not described yet, or has no keys yet. The commands join no adopted replica, so [join that by hand](docs/reference/kms-by-hand.md#a-kms-that-waits-in-onboard).',
    },
    {
      codes: ['DOWN'],
      text: "Nothing answers at the replica's address. Start the machine, or leave it out with `--without`. That its peers cannot reach it either is not reported again.",
    },
    {
      codes: ['ADMIN_PORT_FAILS'],
      text: 'The admin port gives no answer, is not trusted, or refuses the token.',
    },
    {
      codes: ['UNUSABLE'],
      text: 'The machine cannot be asked for another reason, such as a missing token. A machine in its setup is also unusable while it cannot verify its own evidence, since it then shows no measurement.',
    },
    {
      codes: ['KEYS_LOST'],
      text: 'No replica has the keys. [Restore a backup](docs/guides/disaster-recovery.md#all-replicas-are-lost) to the subject. If the holders have done so, only `dstack kms finish` is left, and the text says so.',
    },
    {
      codes: ['NO_MACHINE_TO_RESTORE'],
      text: 'No replica has the keys, and a backup can be restored to no machine, since none pins the root and matches `fleet.toml`.',
    },
    {
      codes: ['REVISION_LOST'],
      text: 'The policy lacks a revision that a replica, the policy service or a backup has. The text has [the steps of the repair](docs/guides/policy-service.md#if-the-policy-has-gone-back), and names the backup. The `command` only gives the lost revisions up, so it is safe only after all their edits were repeated.',
    },
    {
      codes: ['POLICY_BEHIND'],
      text: 'The replicas decide by an earlier revision than that in `policy`. Make the policy service [read that very file or database](docs/reference/fleet-file.md#the-policy-in-force).',
    },
    {
      codes: ['REVISION_MISSED'],
      text: 'This replica has not seen the lost revision, or cannot show that. It may give keys to what was revoked.',
    },
    {
      codes: ['POLICY_DIFFERS'],
      text: 'The file is not the policy in force. [Merge the two](docs/reference/fleet-file.md#the-policy-in-force).',
    },
    {
      codes: ['POLICY_SILENT'],
      text: 'The policy gives the replicas no answer, or its database gives the command none.',
    },
    {
      codes: ['POLICY_NOT_SHOWN'],
      text: 'No replica serves, so the file cannot be compared. Leave the lost ones out.',
    },
    {
      codes: ['POLICIES_DIFFER', 'POLICY_MISTAKE'],
      text: 'Two replicas have different policies, or the policy has a mistake.',
    },
    {
      codes: ['POLICY_WENT_BACK'],
      text: 'The policy [lacks an epoch or a leak record](docs/reference/rotation-by-hand.md#going-back) that a replica or [`app-epochs.json`](docs/reference/fleet-file.md#the-record-of-app-epochs) has on record.',
    },
    {
      codes: ['RETIRED_KMS_ALLOWED', 'LEAKED_VERSION_ALLOWED'],
      text: 'The policy allows something that a command has revoked. It may be an old copy that lacks other revocations too, so put the newest policy back.',
    },
    {
      codes: ['ROOT_MISSING'],
      text: 'A replica lacks a root that another has.',
    },
    {
      codes: ['ROOT_NOWHERE'],
      text: 'A root is registered or has been served, and no replica that answers has it.',
    },
    {
      codes: ['OLD_ROOT'],
      text: 'A replica holds the current root, and serves an earlier one.',
    },
    {
      codes: ['NOT_READY', 'EPOCHS'],
      text: 'A replica fails a check, or its epochs differ from its policy or a peer.',
    },
    {
      codes: ['OTHER_SETTINGS'],
      text: 'A replica runs with other settings than the file has.',
    },
  ],
  status: [
    {
      codes: ['LEAK_OPEN'],
      text: "The [steps after a leak](docs/guides/after-a-leak.md) are not finished. If an application's leak was a false alarm and its leak record never came into force, delete its `leak-<id>.json`. For a root's that is not recorded yet, delete `leak-reported.json`.",
    },
    {
      codes: ['NOT_RETIRED', 'WINDOW_OPEN'],
      text: 'A machine has left the file, or a handover window is open.',
    },
    {
      codes: ['NOT_OPEN'],
      text: 'A replica on Google Cloud serves, and the firewall still keeps applications out. `apply` opens it once the current root has a second copy.',
    },
    {
      codes: ['NAME_NOT_POINTED'],
      text: 'On Google Cloud, the DNS name of this replica does not lead to its machine. With an empty subject, `kms-a` or `kms-b` does not lead to a ready replica of its own. The text has the address.',
    },
    {
      codes: ['NOT_DELETED'],
      text: 'A retired machine still exists on Google Cloud. The text has the commands that delete it.',
    },
    {
      codes: ['OUTDATED'],
      text: '`fleet.toml` has changed since a machine was described, or the machine is from before dstack-node 0.8.',
    },
    {
      codes: ['REPLACED'],
      text: '`fleet.toml` has changed since a machine was described, and lists at least two up-to-date replicas that can take its place. For this code and for `OUTDATED`, an adopted replica with another `url` must be [adopted again](docs/guides/run-a-kms.md#adopt-a-fleet) instead.',
    },
    {
      codes: ['APPLICATIONS_STRANDED'],
      text: 'The next root or app epoch would strand an application: its guests would no longer boot, as on [a disk that they cannot convert](docs/guides/rotating-keys.md#disks), or would lose their keys. Or a named application has not been deployed since a contract has activated its root.',
    },
    {
      codes: ['APPLICATIONS_ON_LEAKED_ROOT'],
      text: 'An application stays on a leaked root, or a named one has not been deployed since the leak. Or a contract has an application that `fleet.toml` does not name, which stops the activation after a leak. Name it, or give `--without <application id>`.',
    },
    {
      codes: ['VERSION_FROM_BEFORE_LEAK'],
      text: "The saved logs or the history of a database show a version from before an application's leak, and the policy allows it or it could get a later app epoch. Only `status` reports this.",
    },
    {
      codes: ['VERSIONS_UNKNOWN'],
      text: '[Missing records](docs/guides/audit-log.md#a-gap-in-a-fleets-copy) could hide a version from before a leak.',
    },
    {
      codes: ['VERSION_ON_LEAKED_ROOT'],
      text: "A version from after a leak has fetched only leaked keys. This sees only recent calls. Without a policy file or a replica's log, `status` says that it was not checked.",
    },
    {
      codes: ['CLOCK'],
      text: "A replica's clock differs from the workstation's by more than five minutes. If all replicas agree, the subject is empty.",
    },
    {
      codes: ['LOG_WENT_BACK'],
      text: "A replica's audit log lacks the last record that was saved from it. An old copy of its disk may answer.",
    },
    {
      codes: ['WARNING'],
      text: "A replica warns, needs a restart, has an audit alarm, or runs another release than the others. With the subject `policy`, a contract's owner or delay is weaker than `[timelock]` says, or an application is not confined to its platform.",
    },
    {
      codes: ['BACKUP_DUE'],
      text: 'No replica knows of a backup of the newest root. Or the last one in `backups/` is damaged, is for other holders, or lacks that root or the epochs of the policy.',
    },
    {
      codes: ['CONTROL_NOT_SAVED'],
      text: "The last backup lacks a machine's files, so it cannot fully [replace a lost workstation](docs/guides/disaster-recovery.md#the-workstation-is-lost).",
    },
    {
      codes: ['UNKNOWN_KMS'],
      text: "The policy allows a KMS that this folder does not know. The subject is its measurement. No machine is created and no root is activated until you have a colleague's newer folder, revoke that KMS, or pass `--without <measurement>`.",
    },
    {
      codes: ['UNKNOWN_ENTRY'],
      text: "The policy has an entry, active or queued, that this folder does not account for: a version of a named application, an OS image on which one can run, or on a chain a KMS device, a root or any waiting operation. Get a colleague's newer folder, take the entry back, or pass `--without <hash>`.",
    },
    {
      codes: ['VALUE_FROM_BEFORE_LEAK'],
      text: '`fleet.toml` has gone back to a value that was replaced at or after a leak, such as the image. Every command warns of that until a machine has that value.',
    },
    {
      codes: ['LEAKED_TOKEN'],
      text: 'A replica serves the root after a leak, and has an admin token from before it.',
    },
    {
      codes: ['PINS_CHANGED'],
      text: "The file has dropped a CA that a present or retired machine pins, or has a first pin. That machine's disk has the root, and still trusts the old CAs. [Change the pins](docs/guides/policy-service.md#change-the-pins) says when you need a new root.",
    },
    {
      codes: ['PEER_SILENT'],
      text: 'A replica gets no epochs from a peer that serves, so it would miss a rollback that only the peer knows of.',
    },
    {
      codes: ['DISK_FILLING', 'DISK_TOO_SMALL'],
      text: "At its [measured growth](docs/guides/audit-log.md#storage), a replica's audit log fills its disk within three weeks, or the disk cannot hold the retention. A note names the replicas that have no forecast.",
    },
    {
      codes: ['NO_BACKUP'],
      text: "The file names no holders, no admin port can be asked, or `backups/` is empty. Or a colleague may have the newest backup: a replica knows of one with a later root, or a database has other epochs than this folder's. So [one round of host updates](docs/guides/host-maintenance.md) can destroy the last copy of a root. No command sees the holders' copies.",
    },
  ],
  steps: [
    {
      codes: [
        'ALLOW_KMS',
        'REMOVE_KMS',
        'REGISTER_ROOT',
        'WITHDRAW_ROOT',
        'ACTIVATE_ROOT',
        'REPLACE_LEAKED_ROOT',
        'SET_APP_EPOCH',
        'MARK_APP_LEAK',
        'ALLOW_VERSIONS',
        'REVOKE_VERSIONS',
      ],
      text: 'Under a contract, [this change waits](docs/guides/on-chain-policy.md#with-a-fleet). Its `who` is `you`, `signers` or `chain`, and `until` is the time, if that is known. Under a third-party policy service, make the change yourself. `status` also gives the last two codes for a request of `allow` or `revoke` that the policy lacks, with the command that finishes it.',
    },
    {
      codes: ['VERSION_REVOKED'],
      text: "The application's files are a version that somebody has revoked. If you want it back, repeat the command with `--again` and its name.",
    },
    {
      codes: ['CHANGE_CANCELLED'],
      text: 'The change with this number was cancelled or taken back on the chain. If you still want it, repeat the command with `--again` and that number.',
    },
    {
      codes: ['APPLICATIONS_UNKNOWN'],
      text: 'It is [not known](docs/guides/rotating-keys.md#without-a-stay) which applications the next root would strand. If the doubt remains after you have let every application stay, follow the next finding.',
    },
    {
      codes: ['NEXT_COMMAND'],
      text: 'The procedure goes on with another command.',
    },
    {
      codes: ['TOO_FEW_REPLICAS'],
      text: 'The file needs another replica.',
    },
    {
      codes: ['OLD_MACHINES_LISTED'],
      text: 'After a leak, every replica needs a new name and new addresses.',
    },
    {
      codes: ['SPOILED_DISK'],
      text: 'Deploy this machine again on an empty disk.',
    },
    {
      codes: ['LOG_INCOMPLETE'],
      text: 'The copy of an audit log [has a gap](docs/guides/audit-log.md#a-gap-in-a-fleets-copy), or [lacks its end](docs/guides/after-a-leak.md#which-versions-are-blocked). The command goes on, and `status` exits with 3.',
    },
    {
      codes: ['POLICY_NOT_CHECKED'],
      text: 'The commands cannot read all that the policy allows, as under a third-party service, for an application that `fleet.toml` does not name, or after a failed [search for events](docs/guides/on-chain-policy.md#searches-for-events). Check it yourself, and give `--without policy` to `status`. That option lets no activation pass a failed search.',
    },
    {
      codes: ['NO_ADMIN_PORT', 'LOG_NOT_SAVED', 'ROOT_NOT_FETCHED'],
      text: 'A replica has no usable admin port, its audit log cannot be saved, or it cannot fetch a root.',
    },
    {
      codes: ['PLATFORM_REFUSED'],
      text: 'The audit logs show an application on a platform, or in a Google Cloud project, that the new replicas would refuse. The subject is its id. Allow that if the machine is yours, or give `--without <application id>`.',
    },
    {
      codes: ['PROOF_NEEDED'],
      text: 'The audit logs show applications that got SVIDs, tokens, earlier keys or keys by direct calls, for which the new replicas demand [a proof](docs/guides/kms-client.md#the-proof). The command goes on.',
    },
    {
      codes: ['NEW_ROOT_LOST', 'TOKEN_KEYS_NOT_PUBLISHED', 'STEP_FAILED'],
      text: 'The text has the steps.',
    },
  ],
};

/** The page explains the first below its tables. A note is no finding. */
const WITHOUT_ROW: readonly Code[] = ['NOT_CHECKED', 'NOTE'];

function cellsOf(row: Row): string[] {
  const [remedy, ...others] = new Set(row.codes.map((one) => CODES[one][1]));
  if (remedy === undefined || others.length > 0) throw new Error(`${row.codes.join(', ')} must have one remedy`);
  return [codes(row.codes), row.text, code(remedy)];
}

const listed: readonly string[] = [
  ...Object.values(PARTS).flatMap((rows) => rows.flatMap((row) => row.codes)),
  ...WITHOUT_ROW,
];
assertListedOnce(listed);
const missing = Object.keys(CODES).filter((one) => !listed.includes(one));
if (missing.length > 0) throw new Error(`scripts/tables/fleet-findings.ts has no row for ${missing.join(', ')}`);

export const page: Page = {
  path: 'docs/reference/fleet-findings.md',
  parts: Object.fromEntries(
    Object.entries(PARTS).map(([name, rows]) => [name, table(['code', 'meaning', 'remedy'], rows.map(cellsOf))]),
  ),
};
