import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const page = read('SECURITY.md');

it('every guarantee, or each part in its table, links to its code and its test', () => {
  const blocks = page.slice(page.indexOf('\n## Trusted code')).split('\n\n');
  const claims = blocks.flatMap((block, at) => {
    if (!block.startsWith('**')) return [];
    const next = blocks[at + 1] ?? '';
    return next.startsWith('|') ? next.split('\n').slice(2) : [block];
  });
  expect(claims.length).toBeGreaterThan(50);
  expect(claims.filter((claim) => !/\[code\]\((src|sdk|scripts)\/.*\[test\]\(test\//s.test(claim))).toEqual([]);
});

it('the linked code has the names that stand beside its link', () => {
  const places = [...page.matchAll(/\[code\]\(([^)]+)\) at ([^|[]+)/g)].flatMap(([, path = '', names = '']) =>
    [...names.matchAll(/`(.+?)`/g)].map(([, name = '']) => ({ path, name })),
  );
  expect(places.length).toBeGreaterThan(50);
  expect(places.filter(({ path, name }) => !new RegExp(`(?<!\\w)${name}\\b`).test(read(path)))).toEqual([]);
});
