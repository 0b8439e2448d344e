import { expect, it } from 'vitest';
import type { PckChainRequest, QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { developmentCrl } from '../../../src/simulator/development-certificate.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { Revocations } from '../../../src/verifier/collateral/revocations.ts';
import { DAY, NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const BASE = signedCollateral();
const stranger = createDevelopmentTdxPki(new Uint8Array(32));

/** A set whose two lists are of this day, and name these serial numbers. */
function setOf(day: number, serials: readonly number[], { keys } = pki): QuoteCollateral {
  const window = { thisUpdate: NOW + day * DAY, nextUpdate: NOW + (day + 30) * DAY };
  return {
    ...BASE,
    rootCaCrl: developmentCrl({ commonName: 'Development TDX Root CA', key: keys.root }, serials, window),
    pckCrl: developmentCrl({ commonName: 'Development TDX PCK Platform CA', key: keys.pckCa }, serials, window),
  };
}

const FIRST = setOf(5, [50, 51]);
const UNREADABLE = { ...BASE, rootCaCrl: Uint8Array.of(1), pckCrl: Uint8Array.of(1) };

function knowing(): Revocations {
  const revocations = new Revocations([pki.root]);
  expect(revocations.learn(FIRST)).toHaveLength(2);
  return revocations;
}

it.each([
  ['a later list with one more entry', setOf(6, [50, 51, 52]), 2, true],
  ['a list of the same date with one more entry', setOf(5, [50, 51, 52]), 2, true],
  ['a later list with the same entries', setOf(6, [50, 51]), 0, true],
  ['a list of the same date with fewer entries', setOf(5, [50]), 0, false],
  ['an earlier list with another entry', setOf(4, [52]), 0, false],
  ['a later list without entries', setOf(6, []), 0, false],
  ["a stranger's list", setOf(6, [52], stranger), 0, false],
  ['an unreadable list', UNREADABLE, 0, false],
])('learns from %s', (_name, set, news, isKept) => {
  const revocations = knowing();
  const { rootCaCrl, pckCrl } = isKept ? set : FIRST;
  expect(revocations.learn(set)).toHaveLength(news);
  expect(revocations.lists.map(({ crl }) => crl)).toEqual([rootCaCrl, pckCrl]);
});

it.each([
  ['earlier lists that lack an entry', setOf(4, [50]), true],
  ['lists of the same date that lack an entry', setOf(5, [50]), true],
  ["only the root's list behind", { ...FIRST, rootCaCrl: setOf(4, []).rootCaCrl }, true],
  ["only the PCK CA's list behind", { ...FIRST, pckCrl: setOf(4, []).pckCrl }, true],
  ['lists that merely lag', setOf(4, [50, 51]), false],
  ['later lists that have dropped an entry', setOf(6, [50]), false],
  ['lists of other keys with the same names', setOf(4, [], stranger), false],
  ['unreadable lists', UNREADABLE, false],
])('judges a set with %s', (_name, set, isExchanged) => {
  const applied = knowing().applyTo(set);
  expect([applied, applied !== set]).toEqual([isExchanged ? FIRST : set, isExchanged]);
});

it('judges a set anew after a further revocation, which another process can verify', async () => {
  const [revocations, later] = [knowing(), setOf(6, [50, 51, 52])];
  expect(revocations.applyTo(FIRST)).toBe(FIRST);
  await revocations.over({ getCollateral: async () => later }).getCollateral(WANTED);
  const other = new Revocations([stranger.root, pki.root]);
  for (const list of revocations.lists) other.add(list);
  for (const each of [revocations, other])
    expect(await each.over({ getCollateral: async () => FIRST }).getCollateral(WANTED)).toEqual(later);
});

it("passes a source's PCK chains on", async () => {
  const chainOf = (more: object) =>
    knowing()
      .over({ getCollateral: async () => FIRST, ...more })
      .getPckChain?.({} as PckChainRequest);
  expect([await chainOf({}), await chainOf({ getPckChain: async () => 'chain' })]).toEqual([null, 'chain']);
});
