import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { dstack } from '../support/bin/run-dstack.ts';
import { scratch } from '../support/native/addon.ts';
import { DSTACK } from '../support/bin/command.ts';
import { PLATFORMS } from '../support/cli/machines.ts';
import { follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { sampleOf } from '../support/sample.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const PAGE = read('docs/guides/troubleshooting.md');
const SOURCE = globSync(['{src,sdk/typescript/src}/**/*.ts', 'scripts/{start,setup}.mjs', 'bin/*.mjs'], { cwd: root })
  .map(read)
  .join('')
  // A comment may still quote a message that is gone.
  .replaceAll(/^\s*(\/\/|\/?\*).*/gm, '');

/** The code spans in the first column of each table that begins with "you see". */
const QUOTED = [...PAGE.matchAll(/^\| you see .*\n.*\n((?:\|.*\n)+)/gm)]
  .flatMap(([, rows = '']) => rows.trimEnd().split('\n'))
  .flatMap((row) => [...String(row.split(' | ')[0]).matchAll(/`([^`]+)`/g)].map(([, text = '']) => text));

function isInSource(message: string): boolean {
  const parts = message.split('…').map((part) => part.trim().replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`));
  return new RegExp(parts.filter(Boolean).join('.*')).test(SOURCE);
}

it('quotes only messages and codes that the program has', () => {
  expect(QUOTED.length).toBeGreaterThan(50);
  const inProse = [
    'this agent has no application keys yet: …',
    'cannot join …',
    'made a new root',
    'not signed under the trusted root',
    'could not ask the chain',
    'authorization backend unavailable',
    'not confirmed yet',
  ];
  expect([...QUOTED, ...inProse].filter((message) => !isInSource(message))).toEqual([]);
});

it('quotes what a misspelled setting prints', async () => {
  const file = join(await scratch(), 'kms.toml');
  writeFileSync(file, '[core]\ncert_dirr = "keys"\nauth_api.file.path = "policy.json"\n');
  expect((await dstack(['kms', '--config', file])).stderr).toMatch(/^dstack: .*kms\.toml: core: Unrecognized key/m);
}, 60_000);

it('`dstack doctor` examines a development system, and writes a report that verifies', async () => {
  const [folder, port] = [await scratch(), await sparePort()];
  const started = `dstack dev --kms-port ${port} --agent-port 0`;
  // The output names the command too, and must stay as it is.
  const own = { 'dstack dev': started, [`${started}\``]: 'dstack dev`', ':12001': `:${port}` };
  onTestFinished(await follow('docs/guides/troubleshooting.md', { folder, env: { HOME: folder }, own }));
}, 180_000);

const OTHER_PLATFORMS = PLATFORMS.filter((name) => name !== 'tdx');

it.each(sampleOf('doctor', OTHER_PLATFORMS, 1))(
  '`dstack doctor` finds nothing to mend in a development system on %s',
  async (platform) => {
    const { status, stdout } = await dstack([
      'dev',
      '--platform',
      platform,
      '--',
      process.execPath,
      DSTACK,
      'doctor',
      '--json',
    ]);
    const { ok, checks } = JSON.parse(stdout.toString()) as {
      ok: boolean;
      checks: { subject: string; status: string }[];
    };
    const unchecked = checks.filter((check) => check.status === 'not checked').map(({ subject }) => subject);
    expect([status, ok, unchecked]).toEqual([0, true, ['devices']]);
  },
  180_000,
);
