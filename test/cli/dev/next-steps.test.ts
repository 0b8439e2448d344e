import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { stepToKeys } from '../../../src/cli/dev/next-steps.ts';
import { createWorkspace } from '../../../src/cli/dev/workspace.ts';
import { scratch } from '../../support/native/addon.ts';

const APP = '11'.repeat(20);
const HASH = '22'.repeat(32);
const leak = { appEpoch: 0, composeHashes: [HASH] };

it.each([['{"apps": {'], [''], [null]])(
  'a policy file of %j is named, and ends no development system',
  async (text) => {
    const workspace = createWorkspace(await scratch(), { kms: 1, agent: 0 }, Date.now() / 1000);
    if (text !== null) writeFileSync(workspace.paths.policy, text);
    const app = { appId: APP, composeHash: HASH };
    expect(await stepToKeys(workspace, app, { text: '', kmsCode: undefined })).toMatch(
      /^Repair the policy file first: .*policy\.json/,
    );
  },
);

it.each([
  ['its application', { apps: { [APP]: { composeHashes: [], currentAppEpoch: 1, leak } } }],
  ['the root', { apps: {}, leakedComposeHashes: [HASH] }],
])('does not advise allowing a version that was blocked after a leak of %s', async (_, policy) => {
  const workspace = createWorkspace(await scratch(), { kms: 1, agent: 0 }, Date.now() / 1000);
  writeFileSync(workspace.paths.policy, JSON.stringify(policy));
  const step = await stepToKeys(workspace, { appId: APP, composeHash: HASH }, { text: '', kmsCode: undefined });
  expect(step).toContain('Change the application');
});
