// The judge of pins, on records that are written by hand. stolen-pins.test.ts has real ones.
import { rootCertificates } from 'node:tls';
import { expect, it } from 'vitest';
import { leavesOf } from '../../../../src/cli/shared/fleet-file/machine-settings.ts';
import type { Machine } from '../../../../src/cli/fleet/folder/machines.ts';
import { pinFindings } from '../../../../src/cli/fleet/judge/pins.ts';
import type { Picture } from '../../../../src/cli/fleet/state/picture.ts';
import { pictureOf, replica, rootOf } from '../../../support/fleet/pictures.ts';

const [X = '', Y = '', Z = ''] = rootCertificates.map((pem) => `${pem}\n`);
const service = (ca?: string) => ({ core: { auth_api: { webhook: { url: 'https://p', ...(ca && { ca }) } } } });
const chain = (...cas: (string | null)[]) => {
  const urls = cas.map((ca, at) => (ca === null ? `https://${at}.example` : { url: `https://${at}.example`, ca }));
  return { core: { auth_api: { type: 'chain', chain: { rpc_urls: urls } } } };
};
type Settings = Record<string, unknown>;

function machine(name: string, settings: Settings, epoch = 0): Machine {
  const inputs = Object.fromEntries(leavesOf(settings, 'settings').map(([key, value]) => [key, JSON.stringify(value)]));
  return replica(name, { isAdopted: false, inputs, expectedRoot: rootOf(epoch).k256_pubkey });
}

function said(before: Settings, settings: Settings, more: Partial<Picture> = {}): string[] {
  const picture = pictureOf([], { machines: [machine('new', settings)], retired: [machine('old', before)], ...more });
  const findings = pinFindings({ ...picture, fleet: { ...picture.fleet, settings } });
  return [...findings].map(({ code, text }) => `${code} ${/dropped|lacking|not know/.exec(text)}`);
}

it.each<[string, Settings, Settings, string[]]>([
  ['the same CAs in another order', service(X + Y), service(`# ours\n${Y}${X}`), []],
  ['a further spare', service(X), service(X + Y), []],
  ['no pins', service(), service(), []],
  ['a dropped CA', service(X + Y), service(Y + Z), ['PINS_CHANGED dropped']],
  ['a first pin', service(), service(X), ['PINS_CHANGED lacking']],
  ['the same pins of a chain', chain(X, Y, null), chain(X, Y, null), []],
  ["a provider's first pin", chain(X, null, null), chain(X, Y, null), ['PINS_CHANGED lacking']],
  ["a provider's other CA", chain(X, Y), chain(X, Z), ['PINS_CHANGED dropped']],
  ['a move from an unpinned service to a pinned chain', service(), chain(X, Y), ['PINS_CHANGED lacking']],
])('judges %s', (_, before, now, expected) => {
  expect(said(before, now)).toEqual(expected);
});

const ROTATED = { roots: [0, 1, 2].map(rootOf), newestServed: 2 };

it('leaves only a note after a planned rotation, unless the old machine is still there or the root came first', () => {
  const [before, now] = [service(X), service(Y)];
  expect(said(before, now, ROTATED)).toEqual(['NOTE dropped']);
  const machines = [machine('old', before), machine('new', now)];
  expect(said(before, now, { ...ROTATED, machines, retired: [] })).toEqual(['PINS_CHANGED dropped']);
  expect(said(before, now, { ...ROTATED, machines: [machine('new', now, 2)] })).toEqual(['PINS_CHANGED dropped']);
});

it('forgets a machine from before a leak, but not a later one', () => {
  const afterLeak = { ...ROTATED, firstSafeEpoch: 2, machines: [machine('new', service(Y), 2)] };
  expect(said(service(X), service(Y), afterLeak)).toEqual([]);
  const retired = [machine('old', service(X), 2)];
  expect(said(service(X), service(Y), { ...afterLeak, retired })).toEqual(['PINS_CHANGED dropped']);
});

it('says that the pins of a retired machine which was adopted are not known', () => {
  expect(said(service(), service(X), { retired: [replica('old')] })).toEqual(['NOTE not know']);
});
