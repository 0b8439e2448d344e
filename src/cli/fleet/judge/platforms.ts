// Does a replica give keys to machines in any project of Google Cloud?
import { admitsAnyProject } from '../../shared/project/platforms.js';
import { type Finding, finding } from '../finding.js';
import type { Picture } from '../state/picture.js';
import { type Administered, answersOnAdminPort, namesOf } from '../state/replicas.js';

export const GCP_GATE = 'core.gcp_tdx_key_release';
export const HOW_TO_CLOSE = 'see "Close the gate for GCP" in docs/releases/0.6.md';

const MAX_NAMED_APPS = 3;

/**
 * True if the replica has the setting that allows or refuses machines on GCP. A KMS of dstack-node 0.5 or earlier lacks
 * it: such a KMS always serves GCP.
 */
export const hasGcpGate = ({ port }: Administered): boolean =>
  port.status.sharedSettings.some(({ name }) => name === GCP_GATE);

function servesAnyProject(replica: Administered): boolean {
  const valueOf = (key: string): string | undefined =>
    replica.port.status.sharedSettings.find(({ name }) => name === key)?.value;
  return !hasGcpGate(replica) || (valueOf(GCP_GATE) === 'true' && !valueOf('core.gcp_projects'));
}

/**
 * Gives one finding for all replicas that serve machines in any project on GCP. If there are
 * any, it also names the applications that are exposed.
 */
export function* platformFindings(picture: Picture): Iterable<Finding> {
  // For a replica without an admin port, NO_ADMIN_PORT says that this was not checked.
  const openToGcp = picture.replicas.filter(answersOnAdminPort).filter(servesAnyProject);
  if (openToGcp.length === 0) return;
  yield finding(
    'GCP_OPEN',
    '',
    `the gate for GCP is open on ${namesOf(openToGcp)}, so Google, and perhaps its customers, can get the keys of every application whose entry does not exclude GCP: ${HOW_TO_CLOSE}`,
  );
  yield* exposedApplications(picture);
}

/**
 * Gives a note for each policy that allows a version of an application on GCP without limiting it to listed projects.
 */
function* exposedApplications({ files }: Picture): Iterable<Finding> {
  for (const { path, parts } of files) {
    const ids = [...(parts.apps ?? [])]
      .filter(([, entry]) => typeof entry !== 'string' && entry.composeHashes.length > 0 && admitsAnyProject(entry))
      .map(([id]) => id);
    if (ids.length === 0) continue;
    const more = ids.length > MAX_NAMED_APPS ? ` and ${ids.length - MAX_NAMED_APPS} more` : '';
    const named = ids.slice(0, MAX_NAMED_APPS).join(', ');
    yield finding('NOTE', path, `${path} admits these applications in every Google Cloud project: ${named}${more}.`);
  }
}
