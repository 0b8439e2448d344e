// One replica of three serves raised epochs. Then the old policy returns, and all applications boot at the others.
import { setTimeout as delay } from 'node:timers/promises';
import type { Application } from '../../src/cli/dev/workspace.ts';
import { print } from '../rpc/comparisons.ts';
import { deploy, type Replica, type Site } from './deployment.ts';
import { type Machine, type Machines, Refusal } from './machine.ts';
import { callAll } from './usage.ts';

/** A replica learns of a raised epoch within about a second. */
const LEARN_MS = 2_000;
const AT_ONCE = 250;
const NOT_READY = { pauseMs: 500, tries: 40 };
/** Callers get this code for an outage too. The replica's metrics have the reason. */
const ROLLBACK = { code: 'INTERNAL_ERROR', reason: 'EPOCH_NOT_HELD' };

export interface Guests {
  readonly raised: readonly Application[];
  /** Of the raised applications. */
  readonly machines: Machines;
  /** Of an application whose epoch stays. */
  readonly control: Machine;
}

/** @throws Error when a boot fails for another reason than the rollback, or the control does not get its key */
export async function benchRollback(
  site: Site,
  { raised, machines, control }: Guests,
  wasDown: boolean,
): Promise<void> {
  const { replicas, writePolicy, stop } = await deploy(site, 3);
  const [first, second, third] = replicas as readonly [Replica, Replica, Replica];
  const numbers = [...raised.keys()];
  const controlKey = await boot(control, first, 0);
  if (wasDown) await third.stop();
  writePolicy(raised);
  await callAll(numbers, AT_ONCE, (number) => boot(machines(number), first, 1));
  await delay(LEARN_MS);
  writePolicy([]);
  if (wasDown) await third.startAgain();

  let [retired, refused, controls] = [0, 0, 0];
  await callAll(numbers, AT_ONCE, async (number) => {
    const replica = wasDown || number % 2 === 0 ? third : second;
    try {
      await boot(machines(number), replica, 0);
      retired++;
    } catch (error) {
      if (!(error instanceof Refusal && error.code === ROLLBACK.code)) throw error;
      refused++;
    }
    // The step is odd, so that the control calls both replicas.
    if (number % 25 !== 0) return;
    if ((await boot(control, replica, 0)) !== controlKey) throw new Error('the control application got another key');
    controls++;
  });
  const counted = (await second.refusals(ROLLBACK.reason)) + (await third.refusals(ROLLBACK.reason));
  if (counted !== refused) throw new Error(`${refused} boots were refused, but ${counted} with ${ROLLBACK.reason}`);
  stop();
  print({
    name: `retired keys, ${wasDown ? 'a replica that has just started' : 'replicas that were up'}`,
    value: retired,
    atMost: 0,
    digits: 0,
    detail: `${refused} of ${raised.length} refused with ${ROLLBACK.reason}; the control got its key ${controls} times`,
  });
}

/** @returns the application's key, which must be of this epoch */
async function boot(machine: Machine, { port }: Replica, epoch: number): Promise<string> {
  for (let tried = 1; ; tried++) {
    try {
      const { k256_key: key, app_epoch: given = 0 } = await machine.getAppKey(port);
      if (typeof key === 'string' && Number(given) === epoch) return key;
      throw new Error(`the response has no key of app epoch ${epoch}`);
    } catch (error) {
      if (!(error instanceof Refusal && error.code === 'NOT_READY') || tried === NOT_READY.tries) throw error;
      await delay(NOT_READY.pauseMs);
    }
  }
}
