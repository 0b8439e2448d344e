import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type KeyInputs, obtainKeys } from '../../../src/guest-agent/provisioning/agent-keys.ts';
import { readCompose } from '../../../src/guest-agent/provisioning/machine-files.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { createAgentDirectory } from '../../support/agent-directory.ts';

const GOES_ON = 'asked for evidence';

/** The warnings, and then the error, of a TDX machine whose device fails. */
async function outcome(requirements: object, { platform = 'tdx', events = '' } = {}): Promise<string[]> {
  const compose = { manifest_version: '3', key_provider: 'kms', key_provider_id: 'ab', requirements };
  const files = createAgentDirectory({ compose, withKeys: false });
  onTestFinished(() => files.remove());
  const config = files.config({ default: { core: { platform, provisioning: { source: 'kms' } } } });
  const [runtimeEventLog, said] = [join(files.path, 'events'), [] as string[]];
  writeFileSync(runtimeEventLog, events);
  await obtainKeys({
    config,
    compose: readCompose(config, () => {}),
    runtimeEventLog,
    evidence: { variant: 'dstack-tdx', attest: () => Promise.reject(new Error(GOES_ON)) },
    log: { ...SILENT, warn: (_fields: object, text: string) => void said.push(text) },
  } as unknown as KeyInputs).catch((error: Error) => said.push(error.message));
  return said;
}

it.each<[string, object, object]>([
  ['requirements.platforms', { platforms: ['dstack-tdx'] }, { platforms: ['dstack-gcp-tdx'] }],
  ['requirements.platforms', { platforms: null }, { platforms: [] }],
  ['"launch_token_hash"', { launch_token_hash: null }, { launch_token_hash: 'ab'.repeat(32) }],
  ['"ephemeral_data_disk"', { ephemeral_data_disk: false }, { ephemeral_data_disk: true }],
  ['"gpu_policy.rego"', { gpu_policy: { allow_debug: true } }, { gpu_policy: { rego: 'package policy' } }],
  ['"gpu_policy.attest_gpu"', { gpu_policy: { attest_gpu: false } }, { gpu_policy: { attest_gpu: true } }],
  ['"allow_future"', { health_check: false }, { allow_future: false }],
])('asks for no keys while nothing meets %s', async (name, met, unmet) => {
  expect(await outcome(met)).toEqual([GOES_ON]);
  expect(await outcome(unmet)).toEqual([expect.stringContaining(name)]);
  expect(await outcome(unmet, { events: '{"event":"storage-fs","payload":"emZz"}\n' })).toEqual([GOES_ON]);
  expect(await outcome(unmet, { platform: 'development' })).toEqual([expect.stringContaining(name), GOES_ON]);
});
