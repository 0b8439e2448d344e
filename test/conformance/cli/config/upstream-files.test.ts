import { expect, it } from 'vitest';
import { checkConfig } from '../../../../src/cli/config/check.ts';
import { completedConfig } from '../../../support/kms/completed-config.ts';
import { loadConfigFile } from '../../../../src/lib/config/load-file.ts';
import { capturePath } from '../../../support/conformance.ts';

const UPSTREAM = capturePath('field/config/kms-0.6.toml');

it('config check names the one setting that a file of dstack 0.6 lacks', async () => {
  await expect(checkConfig('kms', UPSTREAM, {})).rejects.toThrow(/toml: core.admin.auth_token_hash: is missing[^;]*$/);
});

it('honours the keys of dstack 0.6', () => {
  expect(completedConfig(loadConfigFile(UPSTREAM))).toMatchObject({
    nitroEnclaveKeyRelease: false,
    authApi: { timeoutMs: 60_000 },
    publicHandover: true,
    withoutEffect: [],
  });
});
