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
    'cli/a.ts': `await import(\n'./b.js');`,
    'cli/b.ts': `import type { C } from './c.js';`,
    'cli/c.ts': `export * from './a.js';`,
  };
  expect(check(files)).toEqual({
    status: 1,
    problems: ['import cycle: src/cli/a.ts → src/cli/b.ts → src/cli/c.ts → src/cli/a.ts'],
  });
});

it('finds a cycle in the TypeScript SDK', () => {
  const { problems } = check({
    '../sdk/typescript/src/a.ts': `import { b } from './b.js';`,
    '../sdk/typescript/src/b.ts': `import type { A } from './a.js';`,
  });
  expect(problems).toEqual([
    'import cycle: sdk/typescript/src/a.ts → sdk/typescript/src/b.ts → sdk/typescript/src/a.ts',
  ]);
});

it('enforces the table of ARCHITECTURE.md by resolved path', () => {
  const { problems } = check({
    'app/a.ts': `import '../cli/dev/system.js'; import '../kms/admit.js';`,
    'attestation/a.ts': `import '../lib/files/path.js'; import '../lib/encoding/hex.js';`,
    'guest-agent/a.ts': `import '../kms/admit.js'; import '../http/client/client.js';`,
    'kms/release/a.ts': `import '../../http/call.js'; import '@connectrpc/connect'; import 'node:crypto'; import '../policy/b.js';`,
    'kms/handlers/a.ts': `import '../../http/call.js'; import '../policy/b.js'; import '../../onboard/join.js';`,
    'policy-service/a.ts': `import '../kms/policy/a.js'; import '../kms/keys/keyring.js';`,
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
    'cli/fleet/a.ts': `import 'node:fs/promises'; import '../shared/fleet-folder/disk.js'; import './folder/a.js'; import 'node:util';`,
    'cli/fleet/folder/a.ts': `import 'node:fs'; import 'node:path'; import '../../shared/fleet-folder/disk.js';`,
    'cli/fleet/judge/a.ts': `import 'node:fs'; import 'node:path'; import '../../../lib/files/durable-files.js';`,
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
    'cli/agent/a.ts': `import './b.js'; import '../table.js'; import '../relay/a.js'; import '../program.js';`,
    'cli/dev/a.ts': `import '../fleet/a.js'; import '../shared/project/a.js';`,
    'cli/policy/a.ts': `import '../shared/development/a.js'; await import('../dev/a.js');`,
    'cli/program.ts': `import './dev/definition.js'; import './dev/a.js';`,
    'cli/shared/compose/a.ts': `import '../project/a.js';`,
    'cli/shared/unlisted/a.ts': '',
    'cli/table.ts': `import './shared/admin/a.js';`,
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
  expect(check({ 'cli/audit/a.ts': `import '../dev/a.js';` }, page).problems).toEqual([
    'src/cli/audit/a.ts imports src/cli/dev/a.ts, whose row does not come before its own',
  ]);
});

it('gives each folder of the KMS a row, and lets none import upward', () => {
  const { problems } = check({
    'kms/a.ts': '',
    'kms/epochs/a.ts': `import './b.js'; import '../keys/a.js'; import type { A } from '../admission/a.js';`,
    'kms/policy/file/a.ts': `import '../a.js'; await import('../../status/a.js');`,
    'kms/unlisted/a.ts': '',
  });
  expect(problems).toEqual([
    'src/kms/a.ts: ARCHITECTURE.md has no row for its folder',
    'src/kms/epochs/a.ts imports src/kms/admission/a.ts, whose row does not come before its own',
    'src/kms/policy/file/a.ts imports src/kms/status/a.ts, whose row does not come before its own',
    'src/kms/unlisted/a.ts: ARCHITECTURE.md has no row for its folder',
  ]);
});
