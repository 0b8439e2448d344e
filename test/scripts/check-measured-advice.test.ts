import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { temporaryFolder } from '../support/images/small-image.ts';

function check(files: Record<string, string>) {
  const folder = temporaryFolder();
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  const script = join(import.meta.dirname, '../../scripts/check-measured-advice.ts');
  const { status, stderr } = spawnSync(process.execPath, [script, folder], { encoding: 'utf8' });
  return { status, found: (stderr.match(/^.*"/gm) ?? []).toSorted() };
}

it('finds commands and pages in a KMS, in what it imports and in its pages', () => {
  expect(
    check({
      'src/kms/a.ts': "import { b } from '../lib/b.ts';\nthrow new Error('run `dstack kms status`');",
      'src/lib/b.ts': "export const b = 'see docs/api.md';",
      'web/onboard/index.html': '<code>dstack verify</code>',
    }),
  ).toEqual({
    status: 1,
    found: [
      'src/kms/a.ts:2 names "dstack kms"',
      'src/lib/b.ts:1 names "docs/api.md"',
      'web/onboard/index.html:1 names "dstack verify"',
    ],
  });
});

it('lets comments, commands and files that give only types name them', () => {
  expect(
    check({
      'src/kms/a.ts':
        "import type { B } from '../lib/b.ts';\n// dstack kms\n/**\n * docs/api.md\n */\n'upstream dstack 0.6';",
      'src/lib/b.ts': "'dstack verify';",
      'src/cli/c.ts': "'dstack verify';",
    }),
  ).toEqual({ status: 0, found: [] });
});
