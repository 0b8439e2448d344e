// What a host can choose after a compromise, in the model of rotation. `World.boot` fails on compromised keys.
import { describe, expect, it, onTestFinished } from 'vitest';
import type { Instance } from '../../support/model/guest.ts';
import { play, type Step } from '../../support/model/steps.ts';
import { World } from '../../support/model/world.ts';

const PINS = [0, 1].flatMap((root) => [0, 1].map((appEpoch): Step => ['hostPins', 'app', root, appEpoch]));

describe.each<[string, Step[]]>([
  [
    'a root, with a stay on it',
    [['rotateApp', 'app'], ['stay'], ['stealDirectory'], ['prepareAfterLeak'], ['activate']],
  ],
  [
    'an application',
    [
      ['stealKeys', 'app'],
      ['markLeaked', 'app'],
    ],
  ],
])('after the leak of %s', (_, leak) => {
  it.each(['F3 without a pin', 'own'] as const)('no pin boots %s under the old keys', async (app) => {
    const events: string[] = [];
    const world = new World((event) => void events.push(event));
    onTestFinished(() => world.fleet.stop());
    await world.start({ app });
    const { keys } = world.guest('app').running as Instance;

    await play(world, ...leak, ['deploy', 'app', 'same disk']);
    // Our client copies the data to a new volume once it runs.
    expect(await world.trouble(world.guest('app'))).toEqual(
      app === 'own' ? null : expect.stringMatching(/^GetAppKey: .*leak/),
    );
    await play(world, ['recover'], ...PINS);
    expect(events, 'a pin of safe keys boots').toContain("boot under a host's pin");

    // The entry of upstream's flow waives the proof, which compromised keys require all the same.
    const oldKeys = world.guest('app').keys(world.fleet.front.port, world.guest('app').running as Instance, keys);
    if (app === 'own') expect(await oldKeys).toEqual(keys);
    else await expect(oldKeys).rejects.toThrow('have leaked');
  });
});
