import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const ROOT = join(import.meta.dirname, '../..');

function check(files: Record<string, string>) {
  const folder = mkdtempSync(join(tmpdir(), 'imports-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  copyFileSync(join(ROOT, 'ARCHITECTURE.md'), join(folder, 'ARCHITECTURE.md'));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, 'src', path)), { recursive: true });
    writeFileSync(join(folder, 'src', path), text);
  }
  const script = join(ROOT, 'scripts/check-imports.ts');
  const { status, stderr } = spawnSync(process.execPath, [script, folder], { encoding: 'utf8' });
  return { status, problems: stderr.split('\n').filter(Boolean) };
}

it('finds a cycle through a dynamic import, a type import and a re-export', () => {
  const files = {
    'cli/a.ts': `await import(\n'./b.js');`,
    'cli/b.ts': `import type { C } from './c.js';`,
    'cli/c.ts': `export * from './a.js';`,
  };
  expect(check(files)).toEqual({
    status: 1,
    problems: ['import cycle: src/cli/a.ts → src/cli/b.ts → src/cli/c.ts → src/cli/a.ts'],
  });
});

it('enforces the table of ARCHITECTURE.md by resolved path', () => {
  const { problems } = check({
    'app/a.ts': `import '../dev/run.js'; import '../kms/admit.js';`,
    'kms/a.ts': `import '../http/call.js'; import '@connectrpc/connect'; import 'node:crypto';`,
    'outbound/a.ts': `import './http/client.js';`,
    'unlisted/a.ts': '',
  });
  expect(problems).toEqual([
    'src/app/a.ts: app may not import src/dev/run.ts (ARCHITECTURE.md)',
    'src/kms/a.ts: kms may not import src/http/call.ts (ARCHITECTURE.md)',
    'src/kms/a.ts: kms may not import @connectrpc/connect (ARCHITECTURE.md)',
    'src/unlisted/a.ts: ARCHITECTURE.md has no row for unlisted',
  ]);
});
