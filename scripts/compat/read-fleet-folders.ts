import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { type Checkout, readJson, type Untyped } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { APPS, PracticeFleet, withFleetPorts } from './practice-fleet.ts';

export async function readFleetFolders(checkout: Checkout, observer: Observer): Promise<void> {
  for (const name of globSync('production{,-2}').toSorted()) await readProductionFolder(checkout, observer, name);
  await readReplicatedFiles(checkout, observer);
  await readReplicatedFleet(checkout, observer);
  await finishLeak(checkout, observer);
}

/** `apply` must replace no machine, since the key of a disk depends on the measurement. */
async function applyUnchanged(fleet: PracticeFleet, observer: Observer, status: number): Promise<string> {
  const before = fleet.machines();
  const { text } = await observer.command('fleet apply', `--file ${fleet.folder}/fleet.toml`, status);
  assert.deepEqual(fleet.machines(), before);
  observer.value(`${fleet.folder} after apply`, fleet.machines());
  return text.join('\n');
}

/** The machines of an earlier release keep its defaults. */
async function hasOutdatedMachines(checkout: Checkout, folder: string): Promise<boolean> {
  return (
    (await checkout.call('outdatedMachines', await checkout.call('readFleetFile', `${folder}/fleet.toml`))).size > 0
  );
}

/** The fleet must have no other problem than outdated machines, and a backup from before dstack-node 0.6, which lacks their files. */
async function observeStatus(observer: Observer, folder: string, isOutdated: boolean): Promise<Untyped> {
  const status = await observer.command('fleet status', `--file ${folder}/fleet.toml`, isOutdated ? 1 : 0);
  if (isOutdated)
    assert.deepEqual(
      status.problems.filter(
        (text: string) => !/before dstack-node 0\.8|^the last backup lacks the files of/.test(text),
      ),
      [],
    );
  return status;
}

async function readProductionFolder(checkout: Checkout, observer: Observer, name: string): Promise<void> {
  const fleet = new PracticeFleet(name, checkout);
  await withFleetPorts(async () =>
    assert.match(await applyUnchanged(fleet, observer, 4), /Deploy kms-g .*Deploy kms-h /s),
  );
  const file = await checkout.call('readFleetFile', `${name}/fleet.toml`);
  for (const [at, { folder, ...machine }] of (await checkout.call('readMachines', file)).entries()) {
    const changed = await checkout.call('outdatedBy', file, file.replicas[at], machine);
    const expected = await checkout.call('parseExpectFile', readFileSync(`${folder}/expect.json`));
    observer.value(`${name}, ${machine.name}`, { ...machine, expected, changed: changed.join() });
  }
}

async function readReplicatedFiles(checkout: Checkout, observer: Observer): Promise<void> {
  const [certDir = ''] = globSync('replicated/disks/kms-c/*/keys');
  const keys = { certDir, persist: true, audit: {} };
  observer.value('stored-backups.json', await checkout.call('readBackupReceipts', keys));
  observer.value("a replica's served-epochs.json", (await checkout.call('readServedRecord', keys)).record);
  for (const peers of globSync('**/peers.json', { cwd: certDir }))
    observer.value(
      `a replica's ${peers}`,
      await (await checkout.call('checkpointFile', `${certDir}/${peers}/..`)).load(),
    );

  const file = await checkout.call('readFleetFile', 'replicated/fleet.toml');
  const records = await checkout.call('recordsOf', file);
  observer.value('leaked-versions.json', records.leakedVersions);
  if (existsSync('replicated/leaked-roots.json')) observer.value('leaked-roots.json', records.recordedSafeEpoch);
  const backup = await checkout.call('lastBackup', file);
  const root = readJson('replicated/roots/2.json').k256_pubkey;
  await observer.command(
    'kms verify-backup',
    `${backup} --expected-root ${root} --identity replicated/holders/bob.key`,
  );
  const state = await checkout.call('readState', await checkout.call('readBackup', readFileSync(backup)));
  observer.value("the state in a fleet's backup", state);
  for (const copy of globSync('replicated/audit/*').toSorted()) {
    await checkout.dstack(`audit verify ${copy}`);
    observer.value(`releases in ${copy}`, (await checkout.dstack(`audit export ${copy}`)).split('\n').length - 1);
  }
}

async function readReplicatedFleet(checkout: Checkout, observer: Observer): Promise<void> {
  const fleet = new PracticeFleet('replicated', checkout);
  await fleet.running(checkout, async () => {
    const isOutdated = await hasOutdatedMachines(checkout, 'replicated');
    await applyUnchanged(fleet, observer, isOutdated ? 4 : 0);
    const { replicas } = await observeStatus(observer, 'replicated', isOutdated);
    for (const { release: _release, ...row } of replicas) observer.value(`status of ${row.name}`, row);
    for (const letter of ['c', 'd'])
      for (const client of ['staying-1', 'marked-1', 'marked-2'])
        observer.value(`kms-${letter} gives ${client}`, await fleet.keyOf(letter, client));
    await observer.command('policy list', '--policy replicated/policy.json');
    await observer.command('fleet backup', '--file replicated/fleet.toml');
    // Release 0.4 has no record of app epochs, so its backups must begin one.
    assert.ok(readJson('replicated/app-epochs.json').apps[APPS.marked].highest > 0);

    // Only the replica's own record now says that this version had keys that leaked.
    const policy = readJson('replicated/policy.json');
    const { leak, ...entry } = policy.apps[APPS.marked];
    policy.apps[APPS.marked] = { ...entry, composeHashes: leak.composeHashes };
    writeFileSync('replicated/policy.json', JSON.stringify(policy));
    // The replica polls the file, so it may answer by the earlier policy at first.
    for (let tries = 1; ; tries++)
      try {
        await fleet.administer('c', 'kms epochs', 1);
        break;
      } catch (error) {
        if (tries === 20) throw error;
      }
    assert.ok('code' in (await fleet.keyOf('c', 'marked-1')));
  });
}

async function finishLeak(checkout: Checkout, observer: Observer): Promise<void> {
  const fleet = new PracticeFleet('leaking', checkout);
  const file = await checkout.call('readFleetFile', 'leaking/fleet.toml');
  observer.value('leak.json', (await checkout.call('recordsOf', file)).leak);
  await fleet.running(checkout, async () => {
    await observer.command('fleet rotate --leaked --activate', '--file leaking/fleet.toml', 4);
    await observer.command('fleet rotate --leaked --revoke', '--file leaking/fleet.toml');
    await fleet.allow('staying', 1);
    await observeStatus(observer, 'leaking', await hasOutdatedMachines(checkout, 'leaking'));
    observer.value('after the leak, kms-d gives staying-1', await fleet.keyOf('d', 'staying-1'));
    observer.value('after the leak', fleet.machines());
  });
}
