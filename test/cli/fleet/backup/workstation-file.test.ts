import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { keepJson } from '../../../../src/cli/shared/fleet-folder/disk.ts';
import { WORKSTATION_FILE } from '../../../../src/cli/shared/fleet-folder/paths.ts';
import { type SavedFile, sealWorkstation } from '../../../../src/cli/fleet/backup/workstation-file.ts';
import { generateAgeKey } from '../../../../src/kms/backup/age.ts';
import { runCommand } from '../../../support/fleet/sequences/process.ts';
import { scratch } from '../../../support/native/addon.ts';

const keys = await Promise.all(['a', 'b', 'c', 'd'].map(async (name) => ({ name, ...(await generateAgeKey()) })));
const POLICY = { threshold: 2, holders: keys.slice(0, 3).map(({ name, recipient }) => ({ name, recipient })) };
const TOKEN: SavedFile = { path: 'secrets/admin-0.token', mode: 0o777, content: btoa('token') };

async function site() {
  const folder = await scratch();
  const at = (path: string): string => join(folder, path);
  for (const { name, identity } of keys) writeFileSync(at(name), identity);
  for (const name of ['one', 'other'])
    await keepJson(at(`${name}/${WORKSTATION_FILE}`), await sealWorkstation([TOKEN], ['kms'], POLICY));
  const recover = async (words: string): Promise<string> => {
    const { status, stdout, stderr } = await runCommand(['fleet', 'recover', ...words.split(' ')], {
      cwd: folder,
      shift: 0,
    });
    return `${status} ${stdout}${stderr}`;
  };
  return { at, recover };
}

it('any two holders get the files, and a token is for its owner alone', async () => {
  const { at, recover } = await site();
  expect(await recover('one --identity c')).toMatch(/^4 /);
  expect([statSync(at('c.share')).mode & 0o777, existsSync(at('secrets'))]).toEqual([0o600, false]);
  expect(await recover('one --identity a --share c.share')).toMatch(/^0 /);
  expect([readFileSync(at(TOKEN.path), 'utf8'), statSync(at(TOKEN.path)).mode & 0o777]).toEqual(['token', 0o600]);
});

it('a stranger, a share of another backup and a damaged file each give their cause, and nothing else', async () => {
  const { at, recover } = await site();
  expect(await recover('one --identity a --identity d')).toMatch(/^1 .*no share for d/);
  await recover('other --identity b');
  expect(await recover('one --identity a --share b.share')).toMatch(/^1 .*no share of this backup/);
  const file = JSON.parse(readFileSync(at(`one/${WORKSTATION_FILE}`), 'utf8'));
  const other = JSON.parse(readFileSync(at(`other/${WORKSTATION_FILE}`), 'utf8'));
  // A holder must not be made to open a share of another file.
  writeFileSync(at(`one/${WORKSTATION_FILE}`), JSON.stringify({ ...file, holders: other.holders }));
  expect(await recover('one --identity a')).toMatch(/^1 .*damaged or forged/);
  expect(await recover('nowhere --identity a')).toMatch(/^2 .*there is no folder nowhere/);
  expect(await recover('. --identity a')).toMatch(/^2 .*has no workstation.json/);
  expect([existsSync(at('secrets')), existsSync(at('a.share'))]).toEqual([false, false]);
});

it('nothing is written over a file that differs', async () => {
  const { at, recover } = await site();
  mkdirSync(at('secrets'));
  writeFileSync(at(TOKEN.path), 'newer');
  expect(await recover('one --identity a --identity b')).toMatch(/^1 .*nothing was written/);
  expect(readFileSync(at(TOKEN.path), 'utf8')).toBe('newer');
});

it.each(['../outside', '/etc/outside', 'machines/../../outside'])('a file with the path %s does not open', (path) =>
  expect(sealWorkstation([{ ...TOKEN, path }], [], POLICY)).rejects.toThrow('do not open'),
);
