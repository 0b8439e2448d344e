// A project with several output folders: each has its own id, and a choice for one is asked for all.
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { expect, it } from 'vitest';
import { init as initFile } from '../../../src/cli/init/command.ts';
import { appIdOf } from '../../../src/cli/shared/project/id-of-file.ts';
import { readAppCompose } from '../../../src/cli/shared/project/project.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { io } from '../../support/cli/collateral-fixture.ts';
import { DIGEST, newRoot, project } from '../../support/cli/project.ts';

const forced = { rootCa: newRoot(), osImage: ['cd'.repeat(32)], force: true };
const composeOf = (name: string, tag = 1): string =>
  `services:\n  ${name}: {image: 'example.com/${name}:${tag}${DIGEST}'}\n`;
const DEPLOYED = '11'.repeat(20);

/** A project whose folders all have one id. */
async function copyWith(...folders: string[]) {
  const p = await project({ 'compose.yaml': composeOf('hello') });
  const init = async (folder: string, options = {}): Promise<string> =>
    (await p.init({ ...forced, output: p.at(folder), ...options })).warnings.join('\n');
  for (const folder of folders) await init(folder, { appId: DEPLOYED });
  return { ...p, init, idIn: (folder: string): string => JSON.parse(p.read(`${folder}/expect.json`)).appId };
}

it.each([
  ['.', 'prod'],
  ['prod', '.'],
  ['prod', 'stage'],
  ['deploy/prod', 'deploy/stage'],
])('--new-id for %s makes every command stop at %s, and of its own id', async (first, other) => {
  const copy = await copyWith(first, other);
  expect(await copy.init(first, { newId: true })).toContain(
    `${copy.at(`${other}/expect.json`)} keeps the id ${DEPLOYED}`,
  );
  await expect(copy.init(other)).rejects.toThrow(new RegExp(`--new-id\`\\n.*--app-id ${DEPLOYED}\`$`));
  const file = copy.at(`${other}/app-compose.json`);
  expect(() => appIdOf(file, readAppCompose(file), expect.unreachable)).toThrow(`still has ${DEPLOYED}`);

  copy.write('policy.json', '{}');
  const allowed = await dstack(['policy', 'allow', file, '--policy', copy.at('policy.json'), '--dry-run', '--json']);
  expect(allowed.stderr).toContain(`still has ${DEPLOYED}`);

  expect(await copy.init(other, { appId: DEPLOYED })).not.toContain('id changes');
  await copy.init(other);
  expect(appIdOf(file, readAppCompose(file), expect.unreachable)).toBe(DEPLOYED);
});

it('names the id that a folder had as the way back to its data', async () => {
  const copy = await copyWith('.', 'prod');
  await copy.init('.', { newId: true });
  expect(await copy.init('prod', { newId: true })).toContain(`opens only with --app-id ${DEPLOYED}`);
  expect(new Set([DEPLOYED, copy.idIn('.'), copy.idIn('prod')]).size).toBe(3);
});

it('names the folders whose ids the original had chosen', async () => {
  const copy = await copyWith('.', 'prod');
  await copy.init('prod', { newId: true });
  expect(await copy.init('.', { newId: true })).toContain(`--output ${copy.at('prod')} --force --new-id`);
});

it('sees a folder behind a link, and writes no new id into one outside the project', async () => {
  const original = await copyWith('prod');
  const copy = await copyWith('.', 'store/x/real');
  symlinkSync('store/x/real', copy.at('stage'));
  symlinkSync(original.at('prod'), copy.at('prod'));
  const said = await copy.init('.', { newId: true });
  for (const folder of ['prod', 'stage']) expect(said).toContain(`--output ${copy.at(folder)} --force --new-id`);
  for (const folder of ['prod', 'prod/new'])
    await expect(copy.init(folder, { newId: true })).rejects.toThrow('Replace the link with a copy');
  symlinkSync(copy.at('.'), original.at('alias'));
  const throughAlias = { newId: true, output: original.at('alias/prod') };
  await expect(copy.init('prod', throughAlias)).rejects.toThrow(`${throughAlias.output} is a symbolic link`);
  await copy.init('stage', { newId: true });
  expect([original.idIn('prod'), copy.idIn('stage') === DEPLOYED]).toEqual([DEPLOYED, false]);
  expect(await copy.init('prod', { appId: '22'.repeat(20) })).toContain(
    `changes in ${original.at('prod/expect.json')} too`,
  );
});

it('asks about an emptied folder, and offers no id of another one', async () => {
  const copy = await copyWith('prod', 'stage');
  for (const folder of ['prod', 'stage']) await copy.init(folder, { newId: true });
  rmSync(copy.at('prod'), { recursive: true });
  await expect(copy.init('prod')).rejects.toThrow(/--app-id <that id>`$/);
});

it('says that an emptied folder does not upgrade the other one', async () => {
  const copy = await copyWith('.');
  copy.write('compose.yaml', composeOf('hello', 2));
  const said = await copy.init('prod');
  expect(said).toContain('taken for a first version');
  expect(said).not.toContain(DEPLOYED);
});

it('does not stop for the choice of another application in the same tree', async () => {
  const copy = await copyWith('prod');
  mkdirSync(copy.at('sibling'));
  for (const [file, name, output] of [
    ['sibling/compose.yaml', 'hello', 'sibling'],
    ['pay.yaml', 'pay', 'pay'],
  ] as const) {
    copy.write(file, composeOf(name));
    await initFile(copy.at(file), { ...forced, keepPrevious: false, newId: true, output: copy.at(output) }, io());
  }
  expect(await copy.init('prod')).not.toMatch(/\bid\b/);
});
