// The first machine makes the first root. The other machines pin that root, so they can only be described afterwards.
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { refused, type Run } from '../run.ts';
import { metaOf } from '../state/main-port.ts';
import { lacksKeys, type Replica } from '../state/replicas.ts';
import { rootOf, trustRootInSetup } from '../state/trusted-roots.ts';
import { finishSetup, provision, rootInSetupOf } from './handover.ts';

export const ADOPT =
  'To adopt that fleet, name its verified CA certificate in root_ca of the fleet file, as "Adopt a fleet" in docs/guides/run-a-kms.md shows. If you have lost the folder of that fleet, see `dstack fleet recover --help` instead';

/** Has this machine make the first root, unless it has, and lets it serve only once that root is verified. */
export async function bootstrap(run: Run, replica: Replica): Promise<void> {
  const isInSetup = replica.state === 'onboarding';
  if (isInSetup && (await rootInSetupOf(replica)) === null) {
    // A wrong machine is not asked to make a root. One that it has made is verified all the same, and fails.
    if (!lacksKeys(replica)) return;
    run.say(`Having ${replica.name} make the root keys.`);
    await provision(run, replica, null);
  }
  // A machine that has restarted since it made the keys has left its setup, and shows its root on its main port
  // instead.
  const root = isInSetup ? await rootInSetupOf(replica) : await publishedRootOf(replica);
  if (root === null)
    throw refused(`${replica.url} has a root already, and shows no evidence of how that root was made. ${ADOPT}`);
  await trustRootInSetup(run, 0, root, replica);
  if (isInSetup) await finishSetup(run, replica);
}

/**
 * The root, with its evidence, that a serving KMS says it has made at its bootstrap; null if it names none. The caller
 * must verify it.
 */
async function publishedRootOf({ url }: Replica): Promise<Root | null> {
  const { bootstrapInfo } = await metaOf(url, null);
  return bootstrapInfo === undefined ? null : rootOf(bootstrapInfo);
}
