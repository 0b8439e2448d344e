import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { stepToKeys } from '../../../src/cli/dev/next-steps.js';
import { createWorkspace } from '../../../src/cli/dev/workspace.js';
import { scratch } from '../../support/native/addon.js';

it.each([['{"apps": {'], [''], [null]])(
  'a policy file of %j is named, and ends no development system',
  async (text) => {
    const workspace = createWorkspace(await scratch(), { kms: 1, agent: 0 }, Date.now() / 1000);
    if (text !== null) writeFileSync(workspace.paths.policy, text);
    const app = { appId: '11'.repeat(20), composeHash: '22'.repeat(32) };
    expect(await stepToKeys(workspace, app, { text: '', kmsCode: undefined })).toMatch(
      /^Repair the policy file first: .*policy\.json/,
    );
  },
);
