import { readFileSync } from 'node:fs';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it } from 'vitest';
import { KEY_PROVIDERS } from '../../src/attestation/key-providers.js';
import { configDigestV2 } from '../../src/attestation/launch/config-id.js';
import { parseMrConfig } from '../../src/attestation/sev-snp/mr-config.js';
import { formatAppKeys, parseAppKeys } from '../../src/client/app-keys.js';
import { fixtureKeys } from '../support/agent-fixture.js';

it('numbers the providers in MRCONFIGID as upstream does', () => {
  const none = new Uint8Array();
  for (const [byte, keyProvider] of (['none', 'local-sgx', 'kms', 'tpm', 'sev-snp'] as const).entries())
    expect(configDigestV2({ composeHash: none, appId: none, keyProvider, keyProviderId: none })).toEqual(
      keccak_256(Uint8Array.of(byte)),
    );
});

it.each(['SevSnp', 'Snp'])('reads a keys file with the tag %s', (tag) => {
  const keyProvider = { kind: 'sev-snp', key: 'k' } as const;
  const text = formatAppKeys({ ...fixtureKeys(), keyProvider }).replace('SevSnp', tag);
  expect(parseAppKeys(text).keyProvider).toEqual(keyProvider);
});

it.each([{ key_provider: 'future' }, { future: 1 }])('names what it does not know in mr_config: %j', (change) => {
  const known = { version: 3, compose_hash: 'ab'.repeat(32), key_provider: 'sev-snp' };
  expect(parseMrConfig(JSON.stringify(known)).keyProvider).toBe('sev-snp');
  expect(() => parseMrConfig(JSON.stringify({ ...known, ...change }))).toThrow('"future"');
});

it("has a label for each provider on the agent's page", () => {
  const page = readFileSync(new URL('../../web/agent/page.js', import.meta.url), 'utf8');
  for (const { measured } of Object.values(KEY_PROVIDERS)) expect(page).toMatch(new RegExp(`${measured}'?: \\[`));
});
