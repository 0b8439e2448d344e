// Another party's policy service shows neither what it allows nor whether a change is in force, so nothing is rotated under it.
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { refused, type Run } from '../run.ts';
import { lookAt } from '../state/look.ts';
import { serves } from '../state/replicas.ts';

/** @throws CommandError REFUSED unless the policy is on a chain, or is that of `dstack policy serve` and fleet.toml names it */
export async function demandCheckablePolicy(run: Run): Promise<void> {
  const { config, policy, path } = run.fleet;
  if (config.authApi.type === 'chain') return;
  if (policy === null || (await hasThirdPartyService(run)))
    throw refused(
      `nothing was rotated, since this command needs a policy that it can check: a contract, or the database or file of \`dstack policy serve\`, named in \`policy\` of ${path}.`,
      'Under a third-party policy service, follow docs/reference/rotation-by-hand.md.',
    );
}

/** No answer of a replica may stop the steps after a leak once they have begun. */
async function hasThirdPartyService(run: Run): Promise<boolean> {
  if (recordsOf(run.fleet).leak !== null) return false;
  const serving = (await lookAt(run, 'listed')).filter(serves);
  return serving.length > 0 && serving.every(({ policyDigest }) => policyDigest === '');
}
