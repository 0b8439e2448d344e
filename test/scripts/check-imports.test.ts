import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const ROOT = join(import.meta.dirname, '../..');

const PAGE = readFileSync(join(ROOT, 'ARCHITECTURE.md'), 'utf8');

function check(files: Record<string, string>, page = PAGE) {
  const folder = mkdtempSync(join(tmpdir(), 'imports-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'ARCHITECTURE.md'), page);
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
    'cli/a.ts': `await import(\n'./b.ts');`,
    'cli/b.ts': `import type { C } from './c.ts';`,
    'cli/c.ts': `export * from './a.ts';`,
  };
  expect(check(files)).toEqual({
    status: 1,
    problems: ['import cycle: src/cli/a.ts → src/cli/b.ts → src/cli/c.ts → src/cli/a.ts'],
  });
});

it('finds a cycle in the TypeScript SDK', () => {
  const { problems } = check({
    '../sdk/typescript/src/a.ts': `import { b } from './b.ts';`,
    '../sdk/typescript/src/b.ts': `import type { A } from './a.ts';`,
  });
  expect(problems).toEqual([
    'import cycle: sdk/typescript/src/a.ts → sdk/typescript/src/b.ts → sdk/typescript/src/a.ts',
  ]);
});

it('enforces the table of ARCHITECTURE.md by resolved path', () => {
  const { problems } = check({
    'app/a.ts': `import '../cli/dev/system.ts'; import '../kms/admit.ts';`,
    'attestation/a.ts': `import '../lib/files/path.ts'; import '../lib/encoding/hex.ts';`,
    'guest-agent/a.ts': `import '../kms/admit.ts'; import '../http/client/client.ts';`,
    'kms/release/a.ts': `import '../../http/call.ts'; import '@connectrpc/connect'; import 'node:crypto'; import '../policy/b.ts';`,
    'kms/handlers/a.ts': `import '../../http/call.ts'; import '../policy/b.ts'; import '../../onboard/join.ts';`,
    'policy-service/a.ts': `import '../kms/policy/a.ts'; import '../kms/keys/keyring.ts';`,
    'unlisted/handlers/a.ts': '',
  });
  expect(problems).toEqual([
    'src/app/a.ts may not import src/cli/dev/system.ts (ARCHITECTURE.md)',
    'src/attestation/a.ts may not import src/lib/files/path.ts (ARCHITECTURE.md)',
    'src/guest-agent/a.ts may not import src/kms/admit.ts (ARCHITECTURE.md)',
    'src/kms/handlers/a.ts may not import src/onboard/join.ts (ARCHITECTURE.md)',
    'src/kms/release/a.ts may not import src/http/call.ts (ARCHITECTURE.md)',
    'src/kms/release/a.ts may not import @connectrpc/connect (ARCHITECTURE.md)',
    'src/kms/release/a.ts may not import src/kms/policy/b.ts (ARCHITECTURE.md)',
    'src/policy-service/a.ts may not import src/kms/keys/keyring.ts (ARCHITECTURE.md)',
    'src/unlisted/handlers/a.ts: ARCHITECTURE.md has no row for unlisted',
    'src/kms/release/a.ts imports src/kms/policy/b.ts, whose row does not come before its own',
  ]);
});

it("keeps the disk and the paths of a fleet's folder out of the fleet's steps", () => {
  const { problems } = check({
    'cli/fleet/a.ts': `import 'node:fs/promises'; import '../shared/fleet-folder/disk.ts'; import './folder/a.ts'; import 'node:util';`,
    'cli/fleet/folder/a.ts': `import 'node:fs'; import 'node:path'; import '../../shared/fleet-folder/disk.ts';`,
    'cli/fleet/judge/a.ts': `import 'node:fs'; import 'node:path'; import '../../../lib/files/durable-files.ts';`,
  });
  expect(problems).toEqual([
    'src/cli/fleet/a.ts may not import node:fs/promises (ARCHITECTURE.md)',
    'src/cli/fleet/a.ts may not import src/cli/shared/fleet-folder/disk.ts (ARCHITECTURE.md)',
    'src/cli/fleet/judge/a.ts may not import node:fs (ARCHITECTURE.md)',
    'src/cli/fleet/judge/a.ts may not import node:path (ARCHITECTURE.md)',
    'src/cli/fleet/judge/a.ts may not import src/lib/files/durable-files.ts (ARCHITECTURE.md)',
  ]);
});

it('gives each folder of the commands a row, and lets none import upward', () => {
  const { problems } = check({
    'cli/agent/a.ts': `import './b.ts'; import '../table.ts'; import '../relay/a.ts'; import '../program.ts';`,
    'cli/dev/a.ts': `import '../fleet/a.ts'; import '../shared/project/a.ts';`,
    'cli/policy/a.ts': `import '../shared/development/a.ts'; await import('../dev/a.ts');`,
    'cli/program.ts': `import './dev/definition.ts'; import './dev/a.ts';`,
    'cli/shared/compose/a.ts': `import '../project/a.ts';`,
    'cli/shared/unlisted/a.ts': '',
    'cli/table.ts': `import './shared/admin/a.ts';`,
    'cli/unlisted/a.ts': '',
  });
  expect(problems).toEqual([
    'src/cli/agent/a.ts may not import src/cli/relay/a.ts (ARCHITECTURE.md)',
    'src/cli/agent/a.ts may not import src/cli/program.ts (ARCHITECTURE.md)',
    'src/cli/policy/a.ts may not import src/cli/dev/a.ts (ARCHITECTURE.md)',
    'src/cli/program.ts may not import src/cli/dev/a.ts (ARCHITECTURE.md)',
    'src/cli/shared/compose/a.ts may not import src/cli/shared/project/a.ts (ARCHITECTURE.md)',
    'src/cli/shared/unlisted/a.ts: ARCHITECTURE.md has no row for its folder',
    'src/cli/table.ts may not import src/cli/shared/admin/a.ts (ARCHITECTURE.md)',
    'src/cli/unlisted/a.ts: ARCHITECTURE.md has no row for its folder',
  ]);
});

it('refuses an upward import even if the table allows it', () => {
  const page = PAGE.replace('| `audit` | `shared', '| `audit` | `dev`, `shared');
  expect(check({ 'cli/audit/a.ts': `import '../dev/a.ts';` }, page).problems).toEqual([
    'src/cli/audit/a.ts imports src/cli/dev/a.ts, whose row does not come before its own',
  ]);
});

it('gives each folder of the KMS a row, and lets none import upward', () => {
  const { problems } = check({
    'kms/a.ts': '',
    'kms/epochs/a.ts': `import './b.ts'; import '../keys/a.ts'; import type { A } from '../admission/a.ts';`,
    'kms/policy/file/a.ts': `import '../a.ts'; await import('../../status/a.ts');`,
    'kms/unlisted/a.ts': '',
  });
  expect(problems).toEqual([
    'src/kms/a.ts: ARCHITECTURE.md has no row for its folder',
    'src/kms/epochs/a.ts imports src/kms/admission/a.ts, whose row does not come before its own',
    'src/kms/policy/file/a.ts imports src/kms/status/a.ts, whose row does not come before its own',
    'src/kms/unlisted/a.ts: ARCHITECTURE.md has no row for its folder',
  ]);
});
