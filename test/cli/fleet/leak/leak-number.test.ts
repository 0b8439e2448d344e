import { expect, it } from 'vitest';
import { type AppPast, whyMayHaveLeaked } from '../../../../src/cli/fleet/leak/leak-number.ts';

const at = (epoch: number, lastLeaked = -1) => [{ name: 'a', epoch, lastLeaked, isExposed: false }];
const RESUMED: AppPast = { states: at(2, 1), used: 1, highest: 2, policy: 'has allowed none', gap: null };

it.each<[string, number, Partial<AppPast>, string | null]>([
  ['a new number, whatever is unknown', 3, { gap: 'a log is lost', policy: 'has allowed a version' }, null],
  ['the number of an interrupted run', 2, {}, null],
  ['a number that a log shows', 3, { used: 3 }, 'has been served under app epoch 3'],
  ['a number from before a rollback', 3, { highest: 3 }, 'has been in force before'],
  ['a number that has a version', 2, { policy: 'has allowed a version' }, 'has allowed a version'],
  ['a number that a lost log may show', 2, { gap: 'a log is lost' }, 'a log is lost, so it is not known'],
])('judges %s', (_, to, past, expected) => {
  expect(whyMayHaveLeaked(to, { ...RESUMED, ...past })).toEqual(expected && expect.stringContaining(expected));
});
