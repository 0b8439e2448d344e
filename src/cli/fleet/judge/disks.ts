// Will each replica's disk hold its audit log? A forecast stops no step, and changes no exit status.
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import type { FleetFile } from '../fleet-file.js';
import type { Picture } from '../picture.js';
import { isAdministered, serves, type Serving } from '../replicas.js';

/** Two weeks to act, and one for the error of the forecast. deploy/monitoring/alerts.yaml has the same. */
const WARNING_DAYS = 21;

const size = (bytes: bigint): string => `${Math.ceil(Number(bytes) / 1e6).toLocaleString('en-US')} MB`;

export function* diskFindings({ fleet, replicas }: Picture): Iterable<Finding> {
  for (const replica of replicas.filter(isAdministered)) {
    const { name, port } = replica;
    if (port.status.auditForecast === undefined) continue;
    const { bytesPerDay, daysLeft, retentionDays, lackingBytes } = port.status.auditForecast;
    const grows = `${name}: its audit log grows by ${size(bytesPerDay)} a day`;
    if (daysLeft < WARNING_DAYS) {
      const when = daysLeft === 0 ? 'a day' : `${daysLeft + 1} days`;
      yield finding('DISK_FILLING', name, `${grows}, and fills its disk within ${when}. ${makeRoom(fleet, replica)}`);
    }
    if (lackingBytes > 0)
      yield finding(
        'DISK_TOO_SMALL',
        name,
        `${grows}, so its disk lacks ${size(lackingBytes)} for the retention of ${retentionDays} days. Archive the log regularly, or replace the replica by one with a larger disk or a lower core.audit.retention_days`,
      );
  }
  const unknown = replicas.filter(serves).flatMap(({ name, port }) => (port?.status.auditForecast ? [] : name));
  const needs = 'A replica of release 0.5 with its log on a disk tells that on its admin port after six hours';
  if (unknown.length > 0)
    yield finding('NOTE', '', `It is not known when the audit log fills the disk of ${unknown.join(', ')}. ${needs}.`);
}

export function makeRoom({ config }: FleetFile, { name, admin }: Serving): string {
  const copy = `${shellWord(`audit/${name}`)} --admin ${admin} --root-ca kms-ca.pem`;
  const save = config.backup === null ? `dstack audit verify --partial ${copy}` : 'dstack fleet backup';
  return `To make room, set DSTACK_KMS_ADMIN_TOKEN to its admin token (see secrets/), and in the fleet's folder run \`${save}\` and then \`dstack kms acknowledge --archived ${copy}\`. Or replace it or enlarge its disk, as docs/guides/adding-a-replica.md says`;
}
