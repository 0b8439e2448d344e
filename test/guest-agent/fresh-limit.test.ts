import { describe, expect, it } from 'vitest';
import { createFreshLimit } from '../../src/guest-agent/fresh-limit.ts';

describe('createFreshLimit', () => {
  const options = { perPeer: 2, perPeerMs: 10, total: 5, totalMs: 10, maxPeers: 2 };

  it('gives each peer its share, and more with time', () => {
    let now = 0;
    const allow = createFreshLimit(() => now, options);
    expect([allow('a'), allow('a'), allow('a'), allow('b')]).toEqual([true, true, false, true]);
    now = 10;
    expect([allow('a'), allow('a')]).toEqual([true, false]);
  });

  it('limits all peers together', () => {
    const allow = createFreshLimit(() => 0, { ...options, maxPeers: 100 });
    const answers = Array.from({ length: 8 }, (_, i) => allow(`peer ${i}`));
    expect(answers).toEqual([true, true, true, true, true, false, false, false]);
  });

  it('by default lends a proxy the total, and still serves another peer at once', () => {
    let now = 0;
    const allow = createFreshLimit(() => now);
    const granted = (peer: string): number => Array.from({ length: 30 }, () => allow(peer)).filter(Boolean).length;
    expect(granted('proxy')).toBe(20);
    now = 1000;
    expect([granted('proxy'), granted('other')]).toEqual([1, 5]);
    now = 7000;
    expect(granted('proxy')).toBe(1);
  });

  it('never remembers more peers than it may', () => {
    const allow = createFreshLimit(() => 0, { ...options, total: 100 });
    expect([allow('a'), allow('a'), allow('a')]).toEqual([true, true, false]);
    expect([allow('b'), allow('c'), allow('a')]).toEqual([true, true, true]);
  });
});
