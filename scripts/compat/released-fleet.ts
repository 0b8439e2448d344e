import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import type { Checkout } from './checkout.ts';
import { APPS, PracticeFleet, replicaTable } from './practice-fleet.ts';

/** A machine never changes, so a workstation meets replicas that are newer than its commands, and older ones. */
export function tryFleetCommands(t: TestContext, commands: Checkout, services: Checkout): Promise<void> {
  const fleet = new PracticeFleet('replicated', commands);
  return fleet.running(services, async () => {
    const key = await fleet.keyOf('c', 'staying-1');
    assert.ok('key' in key);
    await t.test('fleet apply joins a replica, and replaces none', async () => {
      await fleet.addReplicas(['e'], 'apply');
      await fleet.run('apply');
      assert.deepEqual(await fleet.keyOf('e', 'staying-1'), key);
    });
    await t.test('fleet rotate, for the root and for an application', async () => {
      await fleet.run('rotate', 4);
      await fleet.run('rotate --activate');
      await fleet.editPolicy(`move --app-id ${APPS.marked}`);
      await fleet.run(`rotate --app ${APPS.marked} --to 2`);
      assert.partialDeepStrictEqual(await fleet.keyOf('e', 'marked-2'), { root: 3, app: 2 });
      assert.deepEqual(await fleet.keyOf('d', 'staying-1'), key);
    });
    await t.test('fleet backup and status, and the audit log through the admin port', async () => {
      await fleet.run('backup');
      await fleet.run('status');
      await fleet.administer('c', 'kms acknowledge --clock');
      assert.match(await fleet.administer('c', 'audit tail'), /\S/);
      assert.match(await fleet.administer('c', 'audit verify --json'), /"whole": ?true/);
    });
    if (knowsGcpGate(commands) && !knowsGcpGate(services))
      await t.test('fleet reports their open gate for GCP, and gives their image no setting for it', () =>
        tryClosingGate(fleet),
      );
  });
}

const knowsGcpGate = (checkout: Checkout): boolean =>
  checkout.read('deploy/kms/docker-compose.yaml').includes('gcp_tdx_key_release');

async function tryClosingGate(fleet: PracticeFleet): Promise<void> {
  assert.match(await fleet.run('status --json'), /GCP_OPEN/);
  const file = `${fleet.folder}/fleet.toml`;
  const closed = readFileSync(file, 'utf8').replace('[settings.core]', '$&\ngcp_tdx_key_release = false');
  writeFileSync(file, closed + replicaTable('f'));
  assert.match(await fleet.run('apply --json', 1), /kms-f would not start/);
  assert.ok(!existsSync(`${fleet.folder}/machines/kms-f`));
}
