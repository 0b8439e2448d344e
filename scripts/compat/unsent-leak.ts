// What a fleet's workstation stores since 0.5.0. In this folder the policy service has a copy of its own, and the
// mark of an application's leak is in the fleet's file but not in that copy. The folder of 0.7 also has a
// pending-edits.json, and `policy` as a list.
import { cpSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Checkout, Untyped } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { APPS, PracticeFleet } from './practice-fleet.ts';

const FILE = 'unsent/fleet.toml';
const MASTER = 'unsent/master.json';
const COPY = 'unsent/policy.json';
const LOG = 'unsent/audit/kms-c';
const MARK_LEAK = `rotate --leaked --app ${APPS.marked} --to 2`;

export async function writeUnsentLeak(release: Checkout): Promise<void> {
  cpSync('replicated', 'unsent', { recursive: true, filter: (path) => !path.endsWith('.sock') });
  cpSync(COPY, MASTER);
  writeFileSync(FILE, readFileSync(FILE, 'utf8').replace('"policy.json"', '"master.json"'));
  const fleet = new PracticeFleet('unsent', release);
  await fleet.running(release, async () => {
    await fleet.keyOf('c', 'marked-2');
    // A second setup tells the commands that a machine has lost its disk.
    const [machine] = await release.call('readMachines', await release.call('readFleetFile', FILE));
    await release.call('noteSetup', machine);
    await fleet.run(MARK_LEAK, 4);
  });
  // Only a gap in a saved log makes the commands ask a replica for this list.
  const { facts } = await release.call('loadSummary', `${LOG}/epoch-1`);
  await release.call('keepListedCallers', () => ({ callers: facts.of('caller'), extent: 'whole' }), LOG);
  // These describe the recording machine.
  for (const name of globSync(['unsent/{env,*.log,clients/*.curl}'])) rmSync(name);
}

export async function readUnsentLeak(checkout: Checkout, observer: Observer): Promise<void> {
  const file = await checkout.call('readFleetFile', FILE);
  observer.value('app-epochs.json', await checkout.call('knownAppEpochs', file));
  observer.value('leak-<app id>.json', (await checkout.call('recordsOf', file)).appLeaks);
  observer.value('callers.json', await checkout.call('listedCallers', LOG));

  const fleet = new PracticeFleet('unsent', checkout);
  const observeFindings = async (when: string, words: string, status: number): Promise<void> => {
    const { findings } = await observer.command(`fleet ${words}`, `--file ${FILE}`, status);
    for (const { code } of findings as Untyped[]) observer.value(`a finding ${when}`, code);
  };
  await fleet.running(checkout, async () => {
    await observeFindings('before the sending', 'status', 1);
    cpSync(MASTER, COPY);
    await observeFindings('at the end of the leak', MARK_LEAK, 0);
    observer.value('after the sending, kms-d gives marked-2', await fleet.keyOf('d', 'marked-2'));
  });
}
