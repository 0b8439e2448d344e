import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';

const root = fileURLToPath(new URL('../../', import.meta.url));
const PATH = /`((?:[a-z0-9-]+\/)+[a-z0-9{},.*-]+\.ts)`/g;

describe('source files that documents for readers of the code name', () => {
  it.each([
    'ARCHITECTURE.md',
    'CONTRIBUTING.md',
    'docs/design/auditing.md',
    'docs/design/key-release.md',
    'docs/spec/key-release.md',
    'docs/spec/rotation.md',
  ])('%s: all exist', (document) => {
    const paths = [...readFileSync(`${root}${document}`, 'utf8').matchAll(PATH)].map(([, path = '']) => path);
    expect(paths.length).toBeGreaterThan(0);
    const missing = paths.flatMap(alternatives).filter((path) => !exists(path) && !exists(`src/${path}`));
    expect(missing).toEqual([]);
  });
});

it.each(
  ['ARCHITECTURE.md', 'README.md'].flatMap((page) => [
    ['proto', page, 'proto/dstack/guestagent/v1/guest_agent.proto'],
    ['ts', page, 'src/guest-agent/handlers/guest-agent.ts'],
  ]),
)('the %s of the call in %s is that of %s', (language, page = '', path = '') => {
  const words = (file: string): string => readFileSync(`${root}${file}`, 'utf8').replaceAll(/\s+/g, ' ');
  const [, shown = 'no such block'] = new RegExp(`\`{3}${language} (.+?) \`{3}`).exec(words(page)) ?? [];
  expect(words(path)).toContain(shown);
});

/** `a/{b,c}.ts` is `a/b.ts` and `a/c.ts`: each must exist. */
function alternatives(path: string): string[] {
  const [, before = path, names, after = ''] = /^(.*)\{(.*)\}(.*)$/.exec(path) ?? [];
  return names === undefined ? [path] : names.split(',').map((name) => `${before}${name}${after}`);
}

function exists(path: string): boolean {
  return globSync(path, { cwd: root }).length > 0;
}
