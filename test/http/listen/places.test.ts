import { Socket } from 'node:net';
import { expect, it } from 'vitest';
import { Places } from '../../../src/http/listen/places.ts';

it('a new connection is closed when only that of an attested caller could make room', () => {
  const [places, attested, stranger] = [new Places(1, 1), new Socket(), new Socket()];
  places.enter(attested, 'a')?.attest();
  expect([places.enter(stranger, 'b'), stranger.destroyed, attested.destroyed]).toEqual([null, true, false]);
});
