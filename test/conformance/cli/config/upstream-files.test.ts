import { readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { checkConfig } from '../../../../src/cli/config/check.js';
import { parseKmsConfig } from '../../../../src/kms/config/kms-config.js';
import { loadConfigFile } from '../../../../src/lib/config/load-file.js';
import { capturePath } from '../../../support/conformance.js';

it.each(readdirSync(capturePath('field/config')))('config check accepts %s', async (name) => {
  const result = await checkConfig(name.startsWith('kms') ? 'kms' : 'agent', capturePath(`field/config/${name}`), {});
  expect(result.json).toMatchObject({ valid: true });
});

it('honours the keys of dstack 0.6', () => {
  expect(parseKmsConfig(loadConfigFile(capturePath('field/config/kms-0.6.toml')), 'kms.toml')).toMatchObject({
    nitroEnclaveKeyRelease: false,
    authApi: { timeoutMs: 60_000 },
    handover: 'policy',
    withoutEffect: [],
  });
});
