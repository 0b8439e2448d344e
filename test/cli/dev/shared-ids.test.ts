import { cpSync, mkdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { otherApplications, sharedIdWarnings } from '../../../src/cli/dev/shared-ids.ts';
import { readAppCompose } from '../../../src/cli/shared/project/project.ts';
import { DIGEST, newRoot, osImage, project } from '../../support/cli/project.ts';

const [ONE, TWO] = ['01'.repeat(20), '02'.repeat(20)];

it.each([
  ['an untouched copy', 'copy/compose.yaml', 'pay', ONE, [/one application id, (01)+, and so the same keys\. /]],
  [
    'a project with its id only in expect.json',
    'copy/compose.yaml',
    'mail',
    TWO,
    [/one application id in expect.json/],
  ],
  ['another application in its folder', 'pay/other.yaml', 'mail', ONE, [/one application id, 01/]],
  ['a variant in its folder', 'pay/other.yaml', 'pay', ONE, []],
])('tells of %s', async (_name, other, image, appId, warnings) => {
  const p = await project();
  const options = { osImage, rootCa: newRoot(), force: true, appId: ONE };
  for (const folder of ['pay', 'copy']) mkdirSync(p.at(folder));
  p.write(other, `services: {web: {image: ${image}${DIGEST}}}`);
  await p.init(options, other);
  cpSync(p.at(`${other}/../app-compose.json`), p.at('system/apps/web/app-compose.json'));
  p.write('pay/compose.yaml', `services: {web: {image: pay${DIGEST}}}`);
  await p.init(options, 'pay/compose.yaml');

  const applications = Object.fromEntries(
    [other, 'deleted/compose.yaml'].map((file) => [p.at(file), { name: 'web', appId, composeHashes: [] }]),
  );
  const [file, compose] = [p.at('pay/compose.yaml'), readAppCompose(p.at('pay/app-compose.json'))];
  const others = otherApplications(
    p.at('system'),
    { version: 2, applications, settings: {}, hashes: {} },
    file,
    compose,
  );
  expect([...sharedIdWarnings(file, compose, ONE, others)]).toEqual(warnings.map((one) => expect.stringMatching(one)));
});
