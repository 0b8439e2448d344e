import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { issueAppCa } from '../../../src/lib/x509/profiles.ts';
import { followRootLinks, issueRootLinks, MAX_ROOT_LINKS } from '../../../src/lib/x509/root-links.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';

const NOW = 1_800_000_000;
const validity = defaultValidity(NOW);
const newRoot = () => generateRootKeys(randomBytes, NOW).rootCa;

it('leads from each of the recent roots to the current one', () => {
  const roots = Array.from({ length: MAX_ROOT_LINKS + 2 }, newRoot);
  const links = issueRootLinks(roots, validity);
  const keys = roots.map(({ key }) => hex(key.spki));
  expect(roots.map(({ key }) => keys.indexOf(hex(followRootLinks(key.spki, links))))).toEqual([
    0, 9, 9, 9, 9, 9, 9, 9, 9, 9,
  ]);
});

it('follows neither the link of a retired root nor the CA of an application', () => {
  const [retired, current, other] = [newRoot(), newRoot(), newRoot()];
  const links = [
    ...issueRootLinks([retired, other], validity),
    issueAppCa(other.key, new Uint8Array(20), validity, current).certificatePem,
    ...issueRootLinks([retired, current], validity),
  ];
  expect(followRootLinks(current.key.spki, links)).toEqual(current.key.spki);
});
