// Who besides the operator could decide about keys or administer a replica, and could the operator lose control?
import { lacksPolicyPin } from '../../../kms/config/weaknesses.js';
import { type Finding, finding } from '../finding.js';
import type { Machine } from '../machines.js';
import type { Picture } from '../picture.js';
import { serves } from '../replicas.js';

export function* accessFindings(picture: Picture): Iterable<Finding> {
  yield* pins(picture);
  yield* leakedTokens(picture);
  const { fleet, machines, machinesInLastBackup: saved } = picture;
  const unsaved = machines.filter(({ name }) => saved?.includes(name) === false).map(({ name }) => name);
  if (fleet.config.backup !== null && unsaved.length > 0)
    yield finding(
      'CONTROL_NOT_SAVED',
      '',
      `the last backup lacks the files and the admin token of ${unsaved.join(', ')}, so it cannot replace a lost workstation`,
      'dstack fleet backup',
    );
}

function* pins({ fleet: { config } }: Picture): Iterable<Finding> {
  const { authApi, profile } = config;
  if (lacksPolicyPin(config) && !profile.accepted.includes('unpinned-policy'))
    yield finding(
      'POLICY_UNPINNED',
      '',
      'the replicas pin no CA of the policy service, so any public CA can speak for it: see "Pin its CA" in docs/guides/policy-service.md',
    );
  if (authApi.type === 'webhook' && authApi.ca?.length === 1)
    yield finding(
      'NOTE',
      '',
      'The replicas pin no spare CA, so the loss of the one CA of the policy service takes new machines.',
    );
}

function* leakedTokens({ replicas, machines, retired, roots, firstSafeEpoch }: Picture): Iterable<Finding> {
  if (firstSafeEpoch === 0) return;
  // The machines that replace the leaked ones pin the last leaked root too.
  const earlier = roots.slice(0, firstSafeEpoch - 1).map(({ k256_pubkey }) => k256_pubkey);
  const isFromBefore = ({ expectedRoot }: Machine): boolean => expectedRoot === null || earlier.includes(expectedRoot);
  const leaked = [...machines, ...retired].filter(isFromBefore).flatMap(({ tokenHash }) => tokenHash ?? []);
  for (const { name, tokenHash, rootEpoch } of replicas.filter(serves))
    if (rootEpoch >= firstSafeEpoch && leaked.includes(tokenHash ?? ''))
      yield finding('LEAKED_TOKEN', name, `${name} has an admin token from before the leak of a root, so replace it`);
}
