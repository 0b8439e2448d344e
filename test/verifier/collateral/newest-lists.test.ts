import { expect, it } from 'vitest';
import { NO_SNP_ROOTS } from '../../../src/attestation/trust-roots.ts';
import { cacheKeyOf, type StoredResponse } from '../../../src/verifier/collateral/certificate-store.ts';
import { NewestLists } from '../../../src/verifier/collateral/newest-lists.ts';
import { certificate, crl, extension, testKey } from '../../support/mini-ca.ts';

const NOW = 1_800_000_000;
const root = certificate({ subject: 'root', key: testKey('root'), notAfter: NOW + 9, extensions: [extension.ca()] });
const ROOTS = { gcpTpm: root.der, sevSnp: { ...NO_SNP_ROOTS, Milan: root.der } };
const dated = (thisUpdate: number, issuer = root): Uint8Array => crl({ issuer, thisUpdate, nextUpdate: NOW + 99 });
const FIRST: StoredResponse = { url: 'https://amd.invalid/vcek/v1/Milan/crl', kind: 'amd-crl', body: dated(NOW) };
const NEWER = dated(NOW + 9);

it.each<[string, Partial<StoredResponse>, number[]]>([
  ["of the root's last second", {}, [NOW, NOW + 9]],
  ['of the same date', { body: dated(NOW) }, [NOW, NOW]],
  ['that is older', { body: dated(NOW - 1) }, [NOW]],
  ['dated after its root', { body: dated(NOW + 10) }, [NOW]],
  ['signed by another key', { body: dated(NOW + 9, { ...root, key: testKey('other') }) }, [NOW]],
  ['of another product', { url: FIRST.url.replace('Milan', 'Genoa') }, [NOW]],
  ['that is unreadable', { body: NEWER.subarray(1) }, [NOW]],
])('keeps a second list %s, or does not', (_, change, expected) => {
  const dates: number[] = [];
  const lists = new NewestLists(ROOTS, (date) => dates.push(date));
  lists.add([FIRST, { ...FIRST, body: NEWER, ...change }]);
  expect(dates).toEqual(expected);
  expect(lists.all()).toMatchObject([{ validity: { issuedAt: expected.at(-1), endsAt: NOW + 98 } }]);
});

it("keeps 256 lists at URLs that anybody can name, which keep out neither their successors nor AMD's", () => {
  const lists = new NewestLists(ROOTS, () => undefined);
  const copy = (at: number): StoredResponse => ({ ...FIRST, kind: 'crl', url: `https://any.invalid/${at}` });
  lists.add([...Array.from({ length: 257 }, (_, at) => copy(at)), { ...copy(0), body: NEWER }, FIRST]);
  const dates = [copy(0), copy(255), copy(256), FIRST].map((one) => lists.get(cacheKeyOf(one))?.validity.issuedAt);
  expect(dates).toEqual([NOW + 9, NOW, undefined, NOW]);
});
