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

const guarantees = fromHeading('docs/guarantees.md', 'Trusted code');

it('every guarantee, or each part in its table, names its code and its test', () => {
  // A guarantee begins with a paragraph in bold, and ends at the next one or at a heading.
  const stated = guarantees.split(/\n\n(?=\*\*|#)/).filter((text) => text.startsWith('**'));
  expect(stated.length).toBeGreaterThan(50);
  const claims = stated.flatMap((text) => {
    const blocks = text.trim().split('\n\n');
    const table = blocks.find((block) => block.startsWith('| part | enforced by | tested by |'));
    return table?.split('\n').slice(2) ?? [blocks.find((block) => block.startsWith('Code: ')) ?? text];
  });
  expect(claims.filter((claim) => !/`(src|sdk|scripts)\/.*`test\//.test(claim))).toEqual([]);
});

it('the named code and tests exist', () => {
  const paths = [...guarantees.matchAll(/`((?:src|sdk|scripts|test)\/[^`]+)`/g)].map(([, path = '']) => path);
  expect(paths.length).toBeGreaterThan(100);
  expect(paths.filter((path) => !existsSync(urlOf(path)))).toEqual([]);
});

it('the named code has the names that stand beside its path', () => {
  const places = [...guarantees.matchAll(/`([^`]+)` at ((?:`[^`]+`(?:, | and )?)+)/g)].flatMap(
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
