// What a fleet's workstation stores since 0.7.0 when a replica was down at its retirement, and when it has adopted one.
import assert from 'node:assert/strict';
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Checkout } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { PracticeFleet, replicaTable, urlOf } from './practice-fleet.ts';
import { getKey } from './services.ts';

const FILE = 'outage/fleet.toml';

export async function writeOutage(release: Checkout): Promise<void> {
  cpSync('replicated', 'outage', { recursive: true, filter: (path) => !path.endsWith('.sock') });
  const fleet = new PracticeFleet('outage', release);
  await fleet.running(release, async () => {
    // This adds the release of an earlier key to the log of kms-c.
    assert.ok((await getKey(urlOf('c'), 'staying-1', { root_epoch: 1, app_epoch: 0 }, 'outage')).key);
    await writeAdoptingFolder(release);
    await fleet.addReplicas(['e'], 'apply');
    await fleet.run('apply');
    writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(replicaTable('d'), ''));
    await fleet.run('apply --without kms-d');
    await fleet.run('backup');
  });
  assert.notEqual(readFileSync('outage/retired/kms-d/log-not-saved', 'utf8'), '');
  // The steps after a leak keep this copy only while the first backup of the new root fails.
  await release.call(
    'savePolicyBeforeActivation',
    { directory: 'outage' },
    readFileSync('leaking/policy.json', 'utf8'),
  );
  // These describe the recording machine.
  for (const name of globSync(['outage/{env,*.log,clients/*.curl}'])) rmSync(name);
}

async function writeAdoptingFolder(release: Checkout): Promise<void> {
  mkdirSync('adopting');
  const replicas = [...'cd'].map(
    (letter) => `\n[[replica]]\nname = "kms-${letter}"\nurl = "${urlOf(letter)}"\nadopted = true\n`,
  );
  writeFileSync('adopting/fleet.toml', `root_ca = "../outage/kms-ca.pem"\n${replicas.join('')}`);
  await new PracticeFleet('adopting', release).run('apply');
}

export async function readOutage(checkout: Checkout, observer: Observer): Promise<void> {
  const file = await checkout.call('readFleetFile', FILE);
  for (const { folder, ...machine } of await checkout.call('readMachines', file, 'retired')) {
    const isUnfetched = await checkout.call('hasUnfetchedLog', { folder });
    observer.value(`retired after an outage, ${machine.name}`, { ...machine, isUnfetched });
  }
  observer.value('machines whose logs may lack their end', await checkout.call('withLostLogEnd', file));
  observer.value('the prepared root', (await checkout.call('recordsOf', file)).preparation);
  observer.value('leak-policy.json', await observer.command('policy list', '--policy outage/leak-policy.json'));
  for (const name of ['kms-a', 'kms-c']) {
    const records = (await checkout.dstack(`audit export outage/audit/${name}`)).trim().split('\n');
    observer.value(
      `releases of ${name}`,
      records.map((line) => JSON.parse(line)),
    );
  }

  const adopting = await checkout.call('readFleetFile', 'adopting/fleet.toml');
  for (const { folder: _folder, ...machine } of await checkout.call('readMachines', adopting))
    observer.value(`adopted ${machine.name}`, machine);
  observer.value('adopted roots', await checkout.call('trustedRoots', adopting));
}
