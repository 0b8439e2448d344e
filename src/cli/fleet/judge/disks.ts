// Will each replica's disk hold its audit log? A forecast stops no step.
import { shellWord } from '../../shell-word.ts';
import { BACKUP, type Finding, finding } from '../finding.ts';
import { CURRENT_CA, HERE, logFolder } from '../../shared/fleet-folder/paths.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { answersOnAdminPort, namesOf, type Serving } from '../state/replicas.ts';

/** Two weeks to act, and one for the error of the forecast. deploy/monitoring/alerts.yaml has the same. */
const WARNING_DAYS = 21;

const megabytes = (bytes: bigint): string => `${Math.ceil(Number(bytes) / 1e6).toLocaleString('en-US')} MB`;

/**
 * Reports each replica whose own forecast says that its audit log will soon fill its disk, or that the disk cannot hold
 * the log for the whole retention time. A note names the replicas that give no forecast.
 */
export function* diskFindings(picture: Picture): Iterable<Finding> {
  const { replicas } = picture;
  for (const replica of replicas.filter(answersOnAdminPort)) {
    const { name, port } = replica;
    if (port.status.auditForecast === undefined) continue;
    const { bytesPerDay, daysLeft, retentionDays, lackingBytes } = port.status.auditForecast;
    const growthSentence = `${name}: its audit log grows by ${megabytes(bytesPerDay)} a day`;
    if (daysLeft < WARNING_DAYS) {
      const when = daysLeft === 0 ? 'a day' : `${daysLeft + 1} days`;
      yield finding(
        'DISK_FILLING',
        name,
        `${growthSentence}, and fills its disk within ${when}. ${howToMakeRoom(picture, replica)}`,
      );
    }
    if (lackingBytes > 0)
      yield finding(
        'DISK_TOO_SMALL',
        name,
        `${growthSentence}, so its disk lacks ${megabytes(lackingBytes)} for the retention of ${retentionDays} days. Archive the log regularly (see "A full disk" in docs/guides/audit-log.md), or replace the replica by one with a larger disk or a lower core.audit.retention_days`,
      );
  }
  // For a replica without an admin port, NO_ADMIN_PORT says that its disk was not checked.
  const withoutForecast = replicas.filter(answersOnAdminPort).filter(({ port }) => !port.status.auditForecast);
  if (withoutForecast.length > 0)
    yield finding(
      'NOTE',
      '',
      `It is not known when the audit log fills the disk of ${namesOf(withoutForecast)}. A forecast needs six hours of a log on a disk.`,
    );
}

/** The fleet commands find a replica's admin token themselves, but the other commands must be given it. */
export const howToGiveToken = (name: string): string =>
  `set DSTACK_KMS_ADMIN_TOKEN to the admin token of ${name}, which is in secrets/ unless that replica is adopted`;

/**
 * Tells the operator how to free a replica's disk: save its audit log, and then let the replica delete what was saved.
 * `dstack fleet backup` fails without holders and while a leaked root is being replaced. Another command then saves it.
 */
export function howToMakeRoom({ fleet, leak }: Picture, { name, admin }: Serving): string {
  const logArguments = `${shellWord(logFolder(HERE, name))} --admin ${admin} --root-ca ${CURRENT_CA}`;
  const canBackUp = fleet.config.backup !== null && !isReplacingRoot(leak);
  const saveCommand = canBackUp ? BACKUP : `dstack audit verify --partial ${logArguments}`;
  return `To make room, ${howToGiveToken(name)}. In the fleet's folder, run \`${saveCommand}\`. Copy ${logFolder(HERE, name)} to other storage, since no backup has those records. Then run \`dstack kms acknowledge --archived ${logArguments}\`, which deletes them from ${name}. You can instead replace ${name} or enlarge its disk: see docs/guides/adding-a-replica.md`;
}
