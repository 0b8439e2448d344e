import { expect, it } from 'vitest';
import { Handover } from '../../../src/kms/release/handover.ts';
import type { HandoverMode } from '../../../src/kms/config/unsafe-settings.ts';

it.each<[mode: HandoverMode, isPublic: boolean, listener: 'rpc' | 'admin', refusal: string | null]>([
  ['insecure-always', true, 'rpc', null],
  ['insecure-always', false, 'rpc', 'use the admin listener'],
  ['insecure-always', false, 'admin', null],
  ['window', true, 'admin', 'only while an administrator lets it'],
  ['off', true, 'admin', 'to nobody'],
  ['off', false, 'rpc', 'to nobody'],
])('in mode %s (public: %s) the listener %s refuses: %s', (mode, isPublic, listener, refusal) => {
  const open = () => new Handover(mode, () => 0, isPublic).assertOpen(listener);
  if (refusal === null) expect(open).not.toThrow();
  else expect(open).toThrow(refusal);
});

it('a window is open for its seconds, an hour at most, and only in its own mode', () => {
  let now = 5_000;
  const handover = new Handover('window', () => now, true);
  expect(() => handover.setWindow(3601)).toThrow('at most 3600');
  handover.setWindow(3600);
  now += 3_599_000;
  expect(handover.secondsLeft).toBe(1);
  handover.assertOpen();
  now += 1000;
  expect(() => handover.assertOpen()).toThrow('only while');
  expect(() => new Handover('off', () => now, true).setWindow(1)).toThrow('there is no window');
});
