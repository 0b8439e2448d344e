// One short sequence of the model for each rule of rotation. `play` checks all invariants after every step.
import { rmSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { discardEpoch } from '../../../src/cli/kms/epochs.ts';
import { move, stay } from '../../../src/cli/policy/epochs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { connected, hostOfRoot, leadsTo, USUAL_HOST } from '../../support/model/connection.ts';
import { PROBE } from '../../support/model/fleet.ts';
import type { Guest } from '../../support/model/guest.ts';
import { appIdOf, Machine } from '../../support/model/machine.ts';
import { versionOf } from '../../support/model/member.ts';
import { play, type Step } from '../../support/model/steps.ts';
import { type Cast, World } from '../../support/model/world.ts';
import { sampleOf } from '../../support/sample.ts';

const ROTATION: Step[] = [['prepare'], ['stay'], ['activateIfAdvised']];
const ROOT_LEAK: Step[] = [['stealDirectory'], ['prepareAfterLeak'], ['activate']];
const APP_LEAK: Step[] = [
  ['stealKeys', 'app'],
  ['markLeaked', 'app'],
];

async function after(cast: Cast, ...steps: Step[]): Promise<World> {
  const world = new World();
  onTestFinished(() => world.fleet.stop());
  await world.start(cast);
  await play(world, ...steps);
  return world;
}

const running = (world: World, app = 'app') => world.guest(app).running as NonNullable<Guest['running']>;
const trouble = (world: World): Promise<string | null> => world.trouble(world.guest('app'));
const loot = ({ thief }: World): string[] => thief.loot.map(({ what }) => what);
const answering = ({ fleet }: World): boolean[] => fleet.replicas.map(({ answers }) => answers);

const problemsOf = async ({ fleet }: World, at = 0): Promise<string> => (await fleet.at(at).epochs()).problems.join();

function rootOfGateway(world: World): number {
  const trusted = hex(running(world, 'gateway').chain?.at(-1)?.spki ?? new Uint8Array());
  return world.fleet.policy.roots.findIndex(({ caPubkey }) => caPubkey === trusted);
}

describe('a planned rotation', () => {
  it.each(['F1', 'F3 without a pin'] as const)('is not advised while it would strand %s', async (app) => {
    const world = await after({ app }, ['prepare'], ['stay', 'kms'], ['stay', PROBE], ['activateIfAdvised']);
    expect(world.fleet.policy.rootEpoch).toBe(0);
    expect((await world.fleet.at(0).epochs()).problems.join()).toContain(appIdOf('app'));
    await play(world, ['activate']);
    expect(await trouble(world)).toContain('root-1.');
    await expect
      .poll(async () => JSON.stringify(await world.fleet.at(0).call('ListRefusals')))
      .toContain('ROOT_NOT_SHOWN');
  });

  it('is not advised while nobody stays', async () => {
    const world = await after({ app: 'F1' }, ['prepare'], ['activateIfAdvised'], ['activate']);
    expect(await trouble(world)).toBe('the key provider is not the pinned one');
  });

  it.each(sampleOf('flows that stay', ['F1', 'F2', 'F3', 'own'] as const, 2))(
    'lets %s stay, and then move',
    async (app) => {
      const world = await after({ gateway: 'F2', app }, ...ROTATION);
      const { files } = world.guest('app');
      expect(await world.guest('app').seal(world.fleet.front.port)).toEqual(files.env);
      await play(world, ['move', 'app'], ['settle']);
      expect([running(world).keys.rootEpoch, rootOfGateway(world)]).toEqual([1, 0]);
      expect(await world.guest('app').certificate(world.fleet.front.port, running(world), 'app.example')).toHaveLength(
        3,
      );
    },
  );

  it('keeps guests of three roots on one gateway, which ends its trust in the old ones last', async () => {
    const world = await after({ gateway: 'F3', app: 'F3' }, ...ROTATION, ['move', 'gateway'], ...ROTATION, [
      'move',
      'app',
    ]);
    expect(rootOfGateway(world)).toBe(0);
    await play(world, ['move', 'gateway'], ['settle'], ['reboot', 'gateway']);
    expect(rootOfGateway(world)).toBe(2);
  });

  it('returns to a root that everybody has left only by a command', async () => {
    const world = await after({}, ...ROTATION, ['settle'], ['rollBackPolicy', 2], ['restart']);
    expect(answering(world)).toEqual([false]);
    await play(world, ['confirmRollback']);
    expect(answering(world)).toEqual([true]);
  });

  it('names the guests that a late stay would strand, before its confirmation', async () => {
    const world = await after({ app: 'F3' }, ...ROTATION, ['move', 'app'], ['settle']);
    const kms = world.fleet.at(0);
    await stay({ policy: kms.workspace.policyFile, json: true, appId: appIdOf(PROBE), rootEpoch: 0 });
    expect((await kms.epochs()).notes.join()).toContain(`neither keys nor certificates: ${appIdOf('app')}.`);
    expect(await kms.check()).toContain('Before you confirm it');
  });

  it('names a replica whose copy of the policy lacks a stay', async () => {
    const { fleet } = await after({ app: 'F1' }, ['join'], ...ROTATION);
    expect((await fleet.at(0).epochs()).problems).toEqual([]);
    await move({ policy: fleet.at(1).workspace.policyFile, json: true, appId: appIdOf('app'), freshDisk: true });
    expect((await fleet.at(0).epochs()).problems.join()).toContain(`serves root epoch 1 of ${appIdOf('app')}`);
  });

  it('does not end a stay for a number that names no root', async () => {
    const world = await after({ app: 'F1' }, ['prepare'], ['stay', 'app'], ['activate']);
    const kms = world.fleet.at(0);
    const right = kms.policy;
    for (const policy of [right.replace(/"rootEpoch": ?0/, '"rootEpoch":7'), right]) {
      kms.policy = policy;
      await kms.call('Reload');
      expect((await trouble(world)) === null).toBe(policy === right);
    }
  });

  it('of an application keeps the disk and the env file of a guest that knows epochs', async () => {
    const world = await after({ app: 'F2', old: 'F1' }, ['rotateApp', 'app'], ['reboot', 'app'], ['rotateApp', 'old']);
    expect(running(world).files).toMatchObject({ disk: { appEpoch: 1 }, env: { appEpoch: 1 } });
    expect(await world.trouble(world.guest('old'))).toBe('the disk does not open');
  });

  it('keeps the gateway for a client that sends its pin and does not stay', async () => {
    const others = ['kms', PROBE, 'gateway'].map((app): Step => ['stay', app]);
    const world = await after({ gateway: 'F3', app: 'own' }, ['prepare'], ...others, ['activateIfAdvised']);
    await play(world, ['move', 'gateway'], ['settle'], ['reboot', 'gateway']);
    expect(await trouble(world)).toBeNull();
  });

  it('does not shut out a thief', async () => {
    const world = await after({ app: 'F3' }, ['stealKeys', 'app'], ['rotate'], ['stealDirectory'], ['rotate']);
    expect(loot(world)).toContain('KMS.GetAppKey of app at epochs 1/0, by a derived TLS key');
    expect(loot(world)).toContain('Admin.GetKmsKey of root 2, by rpc.key');
  });
});

describe('after the leak of a root', () => {
  it('a guest of that root gets nothing under a later one, bound or not', async () => {
    const world = await after({ app: 'F1' }, ...ROOT_LEAK, ['rotate'], ['restart']);
    expect(loot(world)).toContain('KMS.IssueJwtSvid of app at epochs 0/0, by a running guest');
  });

  it('old evidence of another key provider gets nothing under the new root', async () => {
    const world = await after({ app: 'F3' });
    const credential = await new Machine('app', versionOf('app'), { name: 'local-sgx', id: '22' }).credential();
    world.thefts.push('app');
    world.thief.take({ name: 'a copied TLS key', app: 'app', credential });
    await play(world, ['prepareAfterLeak'], ['activate']);
    expect(loot(world)).toContain('KMS.GetAppKey of app at epochs 0/0, by a copied TLS key');
  });

  it('replicas get the new root with its mark, and the admin token does not', async () => {
    const world = await after({}, ['create'], ...ROOT_LEAK, ['join'], ['restore', 0, null]);
    expect(answering(world)).toEqual([true, true, true]);
    expect(loot(world)).toContain('Admin.GetKmsKey of root 0, by rpc.key');
  });

  it('a root that was made for an earlier leak is not passed off as new', async () => {
    const world = await after({}, ['create', 0, 'leaked'], ['stealDirectory'], ['prepareAfterLeak']);
    await play(world, ['stealDirectory'], ['prepareAfterLeak']);
    expect(world.thief.roots.size).toBeGreaterThan(1);
  });

  it('an older policy does not bring back the pending root that the thief has', async () => {
    const stolen: Step[] = [['join'], ['prepare'], ['stealDirectory'], ['rollBackPolicy', 1]];
    const world = await after({}, ...stolen, ['create', 0, 'leaked'], ['register', 1], ['fetch', 0, 1], ['activate']);
    const marked = world.fleet.at(0);
    expect(marked.answers).toBe(false);
    expect((await marked.epochs()).problems[0]).toContain('[ROOT_DIFFERS_AFTER_LEAK]');
    expect(await marked.check()).toContain('the thief may have it');
    expect((await discardEpoch(marked.call)).text.at(-1)).toContain('has now forgotten');
  });

  it('going back to the leaked root is a problem before its confirmation and after it', async () => {
    const world = await after({}, ...ROOT_LEAK);
    for (const step of [['rollBackPolicy', 1], ['confirmRollback']] as const) {
      await play(world, step);
      expect((await world.fleet.at(0).epochs()).problems[0]).toContain('root epoch 0 has leaked');
    }
    expect((await world.fleet.at(0).complaints()).join()).toContain('a leaked root is current again');
    await expect(world.fleet.at(0).epochs('CreateRootEpoch', { leaked: true })).rejects.toThrow(
      '[NEXT_ROOT_SERVED_AFTER_LEAK root_epoch=',
    );
  });

  it('the report names a client that pins the leaked root, and so does not boot again', async () => {
    const world = await after({ app: 'own' }, ['prepareAfterLeak'], ['activateIfAdvised']);
    expect(await trouble(world)).toContain('have leaked');
  });

  it('no link leads from the leaked root, and the new gateway does not trust it', async () => {
    const world = await after({ gateway: 'F3', app: 'F1' }, ['stay'], ...ROOT_LEAK, ['reboot', 'gateway']);
    expect(await trouble(world), 'a stay keeps nobody on a leaked root').toContain('have leaked');
    const { anchor } = running(world);
    await play(world, ['recover']);
    const ofKms = await connected({ port: world.fleet.front.port, host: hostOfRoot(1) }, null, async (kms) =>
      kms.shown(),
    );
    const chains = [ofKms, running(world).chain, running(world, 'gateway').chain];
    expect(chains.map((chain) => chain && leadsTo(chain, anchor))).toEqual([false, false, false]);
    expect(rootOfGateway(world)).toBe(1);
  });
});

describe('after the leak of an application', () => {
  it('its old versions are refused, even if they are listed again', async () => {
    const world = await after({ app: 'F3' }, ...APP_LEAK, ['allowOldVersions', 'app']);
    world.guest('app').files = { disk: null, env: null };
    expect(await trouble(world)).toMatch(/^GetAppKey: .*leak/);
  });

  it.each<[string, before: Step[], later: Step[]]>([
    ['the replica that served it', [], [['restart']]],
    ['its peer', [['join']], []],
    ['a replica that joins later', [], [['join'], ['kill', 0, 'GetStatus', 0, false]]],
  ])('a version that was revoked before the mark gets nothing from %s', async (_, before, later) => {
    const revoked: Step[] = [
      ['deploy', 'app', 'same disk'],
      ['revoke', 'app'],
    ];
    const world = await after({ app: 'F3' }, ...revoked, ...before, ...APP_LEAK, ['recover'], ...later, [
      'allowOldVersions',
      'app',
    ]);
    expect(loot(world).join()).not.toContain('0/1');
    expect(await trouble(world)).toBeNull();
  });

  it.each(['F2', 'F3'] as const)('old %s evidence of a version that no log shows gets no new key', async (app) => {
    const world = await after(
      { app },
      ['deploy', 'app', 'same disk'],
      ['revoke', 'app'],
      ['join'],
      ['kill', 0, 'GetStatus', 0, false],
      ...APP_LEAK,
      ['allowOldVersions', 'app'],
    );
    // Only evidence without an app epoch gets a certificate.
    expect(loot(world).includes('KMS.SignCert of app at epochs 0/1, by a derived TLS key')).toBe(app === 'F2');
  });

  it('an epoch that was served before a rollback is neither served nor sealed to, until the mark covers it', async () => {
    const undone: Step[] = [['rotateApp', 'app'], ['reboot', 'app'], ['rollBackPolicy', 1], ['confirmRollback']];
    const world = await after({ app: 'F3' }, ...undone, ['join'], ...APP_LEAK, ['deploy', 'app', 'fresh disk']);
    expect(await trouble(world)).toContain('lacks the leak record for app epochs up to 1, which another replica');
    expect(await problemsOf(world)).toContain('a thief may have up to app epoch 1');
    for (const { port } of world.fleet.replicas) {
      const key = await connected({ port, host: USUAL_HOST }, null, (kms) =>
        kms.get('KMS.GetSealedEnvPubKey', { app_id: appIdOf('app') }),
      );
      expect(key['leaked']).toBe(true);
    }
    await play(world, ['markLeaked', 'app'], ['recover']);
    expect([await trouble(world), await problemsOf(world), await problemsOf(world, 1)]).toEqual([null, '', '']);
  });

  it('a copy of the policy with the new epoch and no mark gives nothing, and costs no second rotation', async () => {
    const world = await after({ app: 'F3' }, ['join'], ['stealKeys', 'app'], ['markLeaked', 'app', 0]);
    const { fleet } = world;
    const app = { composeHashes: [versionOf('app')], currentAppEpoch: 1 };
    fleet.at(1).publish({ ...fleet.policy, apps: { ...fleet.policy.apps, app } });
    await world.check();
    expect(await trouble(world)).toContain('lacks the leak record');
    for (const at of [0, 1]) expect(await problemsOf(world, at)).toContain('a leak up to app epoch 0');
    await play(world, ['recover']);
    expect([await trouble(world), await problemsOf(world)]).toEqual([null, '']);
  });

  it('a policy without the mark gives nothing, also on a joined or restored replica, until that is confirmed', async () => {
    const copies: Step[] = [['backUp'], ['join'], ['restore', 0, null], ['restart']];
    const world = await after({ app: 'F3' }, ...APP_LEAK, ...copies, ['rollBackPolicy', 1], ['rotateApp', 'app']);
    await play(world, ['join', 1], ['restore', 0, 0]);
    expect(loot(world).join()).not.toContain('0/1');
    for (const replica of world.fleet.replicas) {
      expect((await replica.epochs()).problems.join()).toContain('lacks the leak record');
      expect(await replica.check()).toContain('lacks the leak record');
    }
    await play(world, ['confirmRollback']);
    expect(loot(world).join()).not.toContain('0/1');
    await play(world, ['confirmRollback', 1], ['confirmRollback', 2]);
    await expect.poll(() => trouble(world), { timeout: 10_000 }).toBeNull();
  });

  it('a replica whose copy of the policy is from before the leak lets nobody seal to the leaked key', async () => {
    const { fleet } = await after({ app: 'F3' }, ['join'], ['markLeaked', 'app', 1]);
    const sealingKey = () =>
      connected({ port: fleet.at(0).port, host: USUAL_HOST }, null, (kms) =>
        kms.get('KMS.GetSealedEnvPubKey', { app_id: appIdOf('app') }),
      );
    await expect.poll(sealingKey, { timeout: 10_000 }).toMatchObject({ leaked: true });
  });

  it('the check fails on a replica whose copy of the policy has no mark', async () => {
    const { fleet } = await after({ app: 'F3' }, ['join'], ['markLeaked', 'app', 1]);
    const check = (at: number) => fleet.at(at).epochs('CheckAppEpoch', { app_id: appIdOf('app') });
    const { problems, notes } = await check(0);
    expect([...problems, ...notes].join()).toMatch(/serves app epoch 1.*knows of no leak/);
    expect((await check(1)).notes[0]).toContain('have leaked up to app epoch 0');
  });

  it('our client binds its session, and so gets the new keys while it runs', async () => {
    const world = await after({ app: 'own' }, ...APP_LEAK, ['deploy', 'app', 'same disk']);
    const { keys } = running(world);
    expect(await world.guest('app').keys(world.fleet.front.port, running(world), keys)).toEqual({
      ...keys,
      appEpoch: 1,
    });
  });

  it('a planned rotation still keeps the disk', async () => {
    const world = await after(
      { app: 'F3' },
      ...APP_LEAK,
      ['recover'],
      ['rotateApp', 'app'],
      ['reboot', 'app'],
      ...ROTATION,
      ['move', 'app'],
    );
    expect(running(world).keys).toMatchObject({ rootEpoch: 1, appEpoch: 2 });
  });
});

it.each<[string, Step[], number]>([
  ['root', [['rotate']], 1],
  ['oldest root in use', [...ROTATION, ['settle']], 2],
  ['app epoch', [['rotateApp', PROBE]], 1],
])('a joined or restored replica under an old policy serves no earlier %s', async (_, steps, versions) => {
  const world = await after({}, ...steps, ['join', 0, versions], ['restore', 0, versions]);
  expect(answering(world).lastIndexOf(true), 'only their source gives keys').toBe(0);
});

it('a root that is activated again needs another restart of the gateway', async () => {
  const back: Step[] = [['reboot', 'gateway'], ['rollBackPolicy', 1], ['confirmRollback'], ['reboot', 'gateway']];
  const { fleet } = await after({ gateway: 'F3', app: 'F3' }, ['prepare'], ['stay'], ['activate'], ...back, [
    'activate',
  ]);
  expect((await fleet.at(0).epochs()).notes.join()).toContain('Restart the gateway');
});

it('a recovered application outlasts a time without the mark and its record, as under release 0.3', async () => {
  const world = await after({ app: 'F3' }, ...APP_LEAK, ['recover']);
  const [kms, { policy }] = [world.fleet.at(0), world.fleet];
  await kms.stop();
  rmSync(kms.path('keys', 'served-epochs.json'));
  kms.publish({
    ...policy,
    apps: { ...policy.apps, app: { composeHashes: [versionOf('app', 1)], currentAppEpoch: 1 } },
  });
  await kms.start();
  expect(await trouble(world)).toBeNull();
  kms.publish(policy);
  expect(await trouble(world)).toBeNull();
});

it('a late stay keeps the gateway too, so that its advised restart works', async () => {
  const world = await after({ gateway: 'F3', app: 'F3' }, ['prepare'], ['activate']);
  const kms = world.fleet.at(0);
  await stay({ policy: kms.workspace.policyFile, json: true, appId: appIdOf('app'), rootEpoch: 0 });
  expect((await kms.epochs()).notes.join()).not.toContain('Restart the gateway');
  expect((await kms.epochs('RollBackEpoch', { root_epoch: 0 })).notes.join()).toContain('Restart the gateway');
  await world.boot(world.guest('gateway'));
  expect(await trouble(world)).toBeNull();
});

it('an image without epochs stays down after a raised app epoch, since nothing can be sealed for it', async () => {
  const world = await after({ gateway: 'F1', app: 'F1' }, ['rotateApp', 'gateway'], ...ROOT_LEAK, ['recover']);
  await play(world, ['move', 'app'], ['move', 'gateway']);
  await expect(world.guest('gateway').seal(world.fleet.front.port)).rejects.toThrow('upgrade its OS image');
  expect(await world.trouble(world.guest('gateway'))).toBe('the env file does not open');
});
