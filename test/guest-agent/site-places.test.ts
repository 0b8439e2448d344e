import { expect, it } from 'vitest';
import { SitePlaces } from '../../src/guest-agent/site-places.ts';

/** Takes places until the peer gets no more, and returns their number. */
function fill(places: SitePlaces, peer: string): number {
  let taken = 0;
  while (places.take(peer)) taken++;
  return taken;
}

it('lends half of all places to a proxy, and keeps the others for addresses that need few', () => {
  const places = new SitePlaces();
  expect(fill(places, 'proxy')).toBe(1_008);
  const others = Array.from({ length: 125 }, (_, at) => fill(places, `visitor ${at}`));
  expect(others).toEqual([...Array<number>(124).fill(8), 0]);
});

it('lends the same half to all that borrow', () => {
  const places = new SitePlaces({ total: 20, perPeer: 2 });
  expect([fill(places, 'a'), fill(places, 'b')]).toEqual([12, 2]);
  places.giveBack('b');
  expect(fill(places, 'a')).toBe(0);
  places.giveBack('a');
  expect(fill(places, 'b')).toBe(2);
});

it('has every place again once all are given back', () => {
  const places = new SitePlaces({ total: 20, perPeer: 2 });
  for (const peer of ['a', 'b', 'a']) {
    expect(fill(places, peer)).toBe(12);
    for (let at = 0; at < 12; at++) places.giveBack(peer);
  }
});
