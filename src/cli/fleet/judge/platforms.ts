// Does a replica give keys to machines on Google Cloud, although the operator has not accepted that risk?
import { admitsAnyProject } from '../../shared/project/platforms.js';
import { type Finding, finding } from '../finding.js';
import type { Picture } from '../state/picture.js';
import { type Administered, answersOnAdminPort, namesOf } from '../state/replicas.js';

export const GCP_GATE = 'core.gcp_tdx_key_release';
export const GCP_WEAKNESSES: readonly string[] = ['gcp-vtpm', 'any-gcp-project', 'unlisted-gcp-images'];
export const HOW_TO_CLOSE = 'see "Close the gate for GCP" in docs/releases/0.6.md';

const MAX_NAMED_APPS = 3;

/**
 * True if the replica has the setting that allows or refuses machines on GCP. A KMS of dstack-node 0.5 or earlier lacks
 * it: such a KMS always serves GCP, and reports no weakness for that.
 */
export const hasGcpGate = ({ port }: Administered): boolean =>
  port.status.sharedSettings.some(({ name }) => name === GCP_GATE);

/**
 * The weaknesses about GCP that the replica has, and that its settings do not accept. A replica without the gate has
 * them all.
 */
function unacceptedGcpWeaknesses(replica: Administered): readonly string[] {
  if (!hasGcpGate(replica)) return GCP_WEAKNESSES;
  const unaccepted = replica.port.status.weaknesses.filter(({ accepted }) => !accepted);
  return unaccepted.map(({ id }) => id).filter((id) => GCP_WEAKNESSES.includes(id));
}

/**
 * Gives one finding for all replicas that serve machines on GCP without having accepted that weakness. If there are
 * any, it also names the applications that are exposed.
 */
export function* platformFindings(picture: Picture): Iterable<Finding> {
  // For a replica without an admin port, NO_ADMIN_PORT says that this was not checked.
  const openToGcp = picture.replicas
    .filter(answersOnAdminPort)
    .filter((one) => unacceptedGcpWeaknesses(one).length > 0);
  if (openToGcp.length === 0) return;
  const weaknesses = [...new Set(openToGcp.flatMap(unacceptedGcpWeaknesses))].join(', ');
  yield finding(
    'GCP_OPEN',
    '',
    `the gate for GCP is open on ${namesOf(openToGcp)} (${weaknesses}), so Google, and perhaps its customers, can get the keys of every application whose entry does not exclude GCP: ${HOW_TO_CLOSE}`,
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
