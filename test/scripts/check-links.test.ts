import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { scratch } from '../support/native/addon.ts';

it('lets a packed page and a message lead only to packed files', async () => {
  const folder = await scratch();
  const files = {
    'package.json': JSON.stringify({ name: 'a', version: '1.0.0', files: ['/docs', '!/docs/design/**'] }),
    'CONTRIBUTING.md': '[a](docs/design/b.md)',
    'README.md': '[a](docs/guides/a.md) [guides](docs/guides/)\n[b](docs/design/b.md)\n[design](docs/design)',
    'docs/design/b.md': '[c](../../CONTRIBUTING.md)',
    'docs/guides/a.md': '[readme](../../README.md)\n[c](../../CONTRIBUTING.md)',
    'src/a.ts': [
      '// docs/design/b.md',
      '/** docs/design/b.md */',
      "say('see docs/guides/a.md'); // docs/design/b.md",
      "say('see https://example.com or docs/design/b.md');",
      "say('see CONTRIBUTING.md');",
    ].join('\n'),
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  const script = join(import.meta.dirname, '../../scripts/check-links.mjs');
  const { status, stderr } = spawnSync(process.execPath, [script, folder], { encoding: 'utf8' });
  expect(stderr.trimEnd().split('\n').toSorted()).toEqual(
    [
      'README.md:2: docs/design/b.md',
      'README.md:3: docs/design',
      'docs/guides/a.md:2: ../../CONTRIBUTING.md',
      'src/a.ts:4: docs/design/b.md',
      'src/a.ts:5: CONTRIBUTING.md',
    ].map((link) => `${link}: the npm package does not have this file`),
  );
  expect(status).toBe(1);
});
