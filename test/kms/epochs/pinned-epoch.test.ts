import { expect, it } from 'vitest';
import { epochsUnderPin } from '../../../src/kms/epochs/pinned-epoch.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { rootOf, rootsOf } from '../../support/kms/held-roots.ts';

const under = (pin: string, rootEpoch: number | null) =>
  epochsUnderPin(new Keyring(rootsOf('ABC'), 2), pin === '' ? new Uint8Array() : rootOf(pin).rootCaKey.spki, {
    rootEpoch,
    appEpoch: 7,
  });

it.each([
  ['', null, null],
  ['C', null, null],
  ['B', null, 1],
  ['B', 1, 1],
  ['B', 0, 0],
  ['A', null, 0],
])('a caller that pins "%s" of the roots ABC and wants epoch %s asks for %s', (pin, wanted, rootEpoch) => {
  expect(under(pin, wanted)).toEqual({ rootEpoch, appEpoch: 7 });
});

it('gives no key of a later root than the pinned one, and none under a foreign pin', () => {
  expect(() => under('B', 2)).toThrow('pins the root of epoch 1');
  expect(() => under('X', null)).toThrow('is not a root of this KMS');
});
