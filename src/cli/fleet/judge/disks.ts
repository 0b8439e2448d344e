// Will each replica's disk hold its audit log? A forecast stops no step, and changes no exit status.
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import type { FleetFile } from '../fleet-file.js';
import type { Picture } from '../picture.js';
import { isAdministered, namesOf, type Serving } from '../replicas.js';

/** Two weeks to act, and one for the error of the forecast. deploy/monitoring/alerts.yaml has the same. */
const WARNING_DAYS = 21;

const megabytes = (bytes: bigint): string => `${Math.ceil(Number(bytes) / 1e6).toLocaleString('en-US')} MB`;

export function* diskFindings({ fleet, replicas }: Picture): Iterable<Finding> {
  for (const replica of replicas.filter(isAdministered)) {
    const { name, port } = replica;
    if (port.status.auditForecast === undefined) continue;
    const { bytesPerDay, daysLeft, retentionDays, lackingBytes } = port.status.auditForecast;
    const grows = `${name}: its audit log grows by ${megabytes(bytesPerDay)} a day`;
    if (daysLeft < WARNING_DAYS) {
      const when = daysLeft === 0 ? 'a day' : `${daysLeft + 1} days`;
      yield finding(
        'DISK_FILLING',
        name,
        `${grows}, and fills its disk within ${when}. ${howToMakeRoom(fleet, replica)}`,
      );
    }
    if (lackingBytes > 0)
      yield finding(
        'DISK_TOO_SMALL',
        name,
        `${grows}, so its disk lacks ${megabytes(lackingBytes)} for the retention of ${retentionDays} days. Archive the log regularly, or replace the replica by one with a larger disk or a lower core.audit.retention_days`,
      );
  }
  // For a replica without an admin port, NO_ADMIN_PORT says that its disk was not checked.
  const withoutForecast = replicas.filter(isAdministered).filter(({ port }) => !port.status.auditForecast);
  if (withoutForecast.length > 0)
    yield finding(
      'NOTE',
      '',
      `It is not known when the audit log fills the disk of ${namesOf(withoutForecast)}. A forecast needs six hours of a log on a disk, and dstack-node 0.5 or later.`,
    );
}

export function howToMakeRoom({ config }: FleetFile, { name, admin }: Serving): string {
  const copy = `${shellWord(`audit/${name}`)} --admin ${admin} --root-ca kms-ca.pem`;
  const save = config.backup === null ? `dstack audit verify --partial ${copy}` : 'dstack fleet backup';
  return `To make room, set DSTACK_KMS_ADMIN_TOKEN to its admin token from secrets/. In the fleet's folder, run \`${save}\` and then \`dstack kms acknowledge --archived ${copy}\`. You can instead replace it or enlarge its disk: see docs/guides/adding-a-replica.md`;
}
