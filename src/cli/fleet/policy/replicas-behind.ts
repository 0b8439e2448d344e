// Tells `dstack policy` which replicas may still decide by the policy from before a revocation. It asks only public
// calls and takes no lock, so any editor can use it, also while a fleet command runs.
import { setTimeout as delay } from 'node:timers/promises';
import { PUBLIC_ANSWER_MS } from '../../../kms/self/self-authorization.ts';
import { DstackError, messageChain } from '../../../lib/errors/base.ts';
import { isServing } from '../../kms/onboard-client.ts';
import type { Unconfirmed } from '../../policy/confirmation.ts';
import { loadPolicy } from '../../policy/edit.ts';
import { type FleetFile, readFleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { pollUntil } from '../run.ts';
import { shownDigest } from '../state/look.ts';
import { isInFleetFile, onboardUrl } from '../state/replicas.ts';

type Address = Pick<Machine, 'name' | 'url'>;

/**
 * Waits briefly until every replica shows the policy at `place`, and returns those that do not. A machine that has left
 * fleet.toml counts until it is retired. No replica reuses an answer of its policy for a release, so one that shows the
 * policy decides by it.
 * @throws CommandError if fleet.toml or the policy cannot be read
 */
export async function replicasBehind(fleetFile: string, place: string): Promise<Unconfirmed[]> {
  const fleet = readFleetFile(fleetFile);
  const machines = [...fleet.replicas, ...readMachines(fleet).filter((one) => !isInFleetFile(fleet, one))];
  if (machines.length === 0) return [];
  // A colleague may edit meanwhile. Each of these policies was read after the revocation.
  const digests = new Set([(await loadPolicy(place)).digest]);
  // Until then, a replica may show a digest that it has kept from before the revocation.
  await delay(PUBLIC_ANSWER_MS);
  const unknown: Unconfirmed[] = [];
  let behind: readonly Address[] = machines;
  const askAgain = async (): Promise<readonly Address[]> => {
    const answers = await Promise.all(behind.map(async (one) => ({ one, shown: await answerOf(fleet, one) })));
    digests.add((await loadPolicy(place)).digest);
    for (const { one, shown } of answers)
      if (shown instanceof Error) unknown.push({ replica: one.name, reason: messageChain(shown) });
      else if (shown === '') unknown.push({ replica: one.name, reason: 'its policy does not show its content' });
    behind = answers.flatMap(({ one, shown }) =>
      typeof shown === 'string' && shown && !digests.has(shown) ? one : [],
    );
    return behind;
  };
  await pollUntil(askAgain, (found) => found.length === 0);
  return [...behind.map(({ name }) => ({ replica: name, reason: 'it STILL DECIDES by another policy' })), ...unknown];
}

/** The digest that a machine shows, or why it shows none. It is null for a machine in its setup, which releases nothing. */
async function answerOf(fleet: FleetFile, machine: Address): Promise<string | DstackError | null> {
  try {
    return await shownDigest(fleet, machine);
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    return (await isServing(onboardUrl(machine))) ? null : error;
  }
}
