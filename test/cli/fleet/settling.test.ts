import { expect, it, vi } from 'vitest';
import { pollUntil } from '../../../src/cli/fleet/run.ts';
import { timeToReadChain } from '../../../src/cli/fleet/state/demand.ts';
import type { Picture } from '../../../src/cli/fleet/state/picture.ts';
import { pictureOf, replica } from '../../support/fleet/pictures.ts';

it.each([
  ['chain', true, 3],
  ['file', false, 2],
])('under a %s policy, a replica that denies itself for 20 s is awaited: %s', async (type, isAwaited, looks) => {
  let [now, count] = [0, 0];
  vi.spyOn(performance, 'now').mockImplementation(() => now);
  const look = async (): Promise<Picture> => {
    const picture = pictureOf([replica('kms-1', { isReady: now >= 20_000 })]);
    [now, count] = [now + 10_000, count + 1];
    return { ...picture, fleet: { ...picture.fleet, config: { authApi: { type } } } } as Picture;
  };
  const isReady = ({ replicas }: Picture): boolean => replicas.every((one) => 'isReady' in one && one.isReady);
  expect([isReady(await pollUntil(look, isReady, timeToReadChain)), count]).toEqual([isAwaited, looks]);
});
