// Two projects begin as copies of the example. The real commands run, and their advice is followed as it is printed.
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readExpectIn } from '../../../src/cli/shared/project/project.ts';
import { DIGEST, newRoot } from '../../support/cli/project.ts';
import { scratch } from '../../support/native/addon.ts';
import { root } from '../../support/packed-package.ts';
import { runShown } from '../../support/shown-command.ts';

const PRODUCTION = `--root-ca ${newRoot()} --os-image ${'cd'.repeat(32)}`;
const BOTH = '--compose pay/docker-compose.yaml --compose mail/docker-compose.yaml';
const idsIn = (output: string): string[] => output.match(/(?<=application id {2})\w+/g) ?? [];
const commandWith = (option: string, output: string): string =>
  output.split('`').find((part) => part.startsWith('dstack ') && part.includes(option)) ?? 'false';

it('copies of the example share keys only by decision', { timeout: 240_000 }, async () => {
  const home = await scratch();
  const type = (line: string, folder = '.'): Promise<string> =>
    runShown(line, join(home, folder), { HOME: home, DSTACK_DEV_DIR: '' });
  const idOf = (folder: string): string => readExpectIn(join(home, folder)).appId ?? '';
  const compose = readFileSync(join(root, 'examples/hello/docker-compose.yaml'), 'utf8').replace(
    'hello:1',
    `$&${DIGEST}`,
  );
  await type('mkdir hello');
  writeFileSync(join(home, 'hello/docker-compose.yaml'), compose);
  await type('dstack dev --compose docker-compose.yaml -- "$NODE" "$DSTACK" init', 'hello');
  for (const name of ['pay', 'mail']) {
    cpSync(join(home, 'hello'), join(home, name), { recursive: true });
    writeFileSync(join(home, name, 'docker-compose.yaml'), compose.replaceAll('hello', name));
  }

  const refusals = [
    await type(`dstack init ${PRODUCTION}`, 'pay'),
    await type(`dstack init ${PRODUCTION} --force`, 'mail'),
  ];
  for (const refusal of refusals) expect(refusal).toMatch(/^1 dstack: app-compose.json describes another application/);

  // Both keep the id, as they did unasked in release 0.5.
  for (const name of ['pay', 'mail'])
    expect(await type(commandWith('--app-id', refusals[0] ?? ''), name)).toMatch(/^0 /);
  expect([idOf('pay'), idOf('mail')]).toEqual([idOf('hello'), idOf('hello')]);
  const shared = await type(`dstack dev --dir system ${BOTH} -- true`);
  expect(shared).toMatch(/^0 .*warning: \S+mail\S+ and \S+pay\S+ have one application id.*mail has its keys/s);
  writeFileSync(join(home, 'policy.json'), '{}');
  const second = await type('dstack policy allow mail/app-compose.json --policy policy.json');
  expect(second).toMatch(/^1 dstack: mail .* and (hello|pay) .* have one application id/s);

  expect(await type(`${commandWith('--new-id', second)} ${PRODUCTION}`, 'mail')).toMatch(/^0 /);
  expect(await type(commandWith('--new-id', refusals[0] ?? ''), 'pay')).toMatch(/^0 /);
  expect(new Set(['hello', 'pay', 'mail'].map(idOf)).size).toBe(3);
  expect(await type('dstack policy allow mail/app-compose.json --policy policy.json')).toMatch(/^0 /);
  const separate = await type(`dstack dev --dir system ${BOTH} -- true`);
  expect(separate).not.toContain('have one application id');
  expect(idsIn(separate)).toEqual([idOf('pay'), idOf('hello')]);
  expect(separate).toContain(
    `mail keeps the id ${idOf('hello')}, with its keys and data. Its expect.json has ${idOf('mail')}`,
  );
  const fresh = await type('dstack dev --dir fresh --compose mail/docker-compose.yaml -- true');
  expect(idsIn(fresh)).toEqual([idOf('mail')]);
});
