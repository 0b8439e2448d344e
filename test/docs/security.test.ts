import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

const urlOf = (path: string): URL => new URL(`../../${path}`, import.meta.url);
const read = (path: string): string => readFileSync(urlOf(path), 'utf8');

function fromHeading(path: string, heading: string): string {
  const page = read(path);
  const start = page.indexOf(`\n## ${heading}\n`);
  if (start < 0) throw new Error(`${path} has no heading "${heading}"`);
  return page.slice(start);
}

/** A guarantee is the bold text with which a paragraph begins. Its links and line breaks do not count. */
function guaranteesIn(text: string): string[] {
  return [...text.matchAll(/\n\n\*\*(.+?)\*\*/gs)].map(([, bold = '']) =>
    bold.replaceAll(/\[(.+?)\]\(.+?\)/g, '$1').replaceAll('\n', ' '),
  );
}

const promised = fromHeading('SECURITY.md', 'Trusted code');
const enforced = fromHeading('docs/design/auditing.md', 'Code and tests of each guarantee');

it('the guide for auditors has the guarantees of SECURITY.md, word for word', () => {
  expect(guaranteesIn(promised).length).toBeGreaterThan(50);
  expect(guaranteesIn(enforced)).toEqual(guaranteesIn(promised));
});

it('every guarantee, or each part in its table, names its code and its test', () => {
  const blocks = enforced.split('\n\n');
  const claims = blocks.flatMap((block, at) => {
    if (!block.startsWith('**')) return [];
    const next = blocks[at + 1] ?? '';
    return next.startsWith('|') ? next.trim().split('\n').slice(2) : [block];
  });
  expect(claims.length).toBeGreaterThan(50);
  expect(claims.filter((claim) => !/`(src|sdk|scripts)\/.*`test\//s.test(claim))).toEqual([]);
});

it('the named code and tests exist', () => {
  const paths = [...enforced.matchAll(/`((?:src|sdk|scripts|test)\/[^`]+)`/g)].map(([, path = '']) => path);
  expect(paths.length).toBeGreaterThan(100);
  expect(paths.filter((path) => !existsSync(urlOf(path)))).toEqual([]);
});

it('the named code has the names that stand beside its path', () => {
  const places = [...enforced.matchAll(/`([^`]+)` at ((?:`[^`]+`(?:, | and )?)+)/g)].flatMap(
    ([, path = '', names = '']) => [...names.matchAll(/`(.+?)`/g)].map(([, name = '']) => ({ path, name })),
  );
  expect(places.length).toBeGreaterThan(50);
  expect(places.filter(({ path, name }) => !new RegExp(`(?<!\\w)${name}\\b`).test(read(path)))).toEqual([]);
});

const releases = readdirSync(urlOf('test/vectors/releases')).toSorted((one, other) =>
  one.localeCompare(other, 'en', { numeric: true }),
);

it('SECURITY.md names the newest recorded release as the newest', () => {
  const [, named] = /^\| dstack-node (\S+) \| It is the newest release\./m.exec(read('SECURITY.md')) ?? [];
  expect(named).toBe(releases.at(-1)?.replace(/\.\d+$/, ''));
});

it.each(releases)('the changelog has the date of release %s', (release) => {
  expect(fromHeading('CHANGELOG.md', release)).toMatch(/^\n## \S+\n\nReleased on \d{4}-\d\d-\d\d\./);
});
