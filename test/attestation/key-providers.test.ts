import { readFileSync } from 'node:fs';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it } from 'vitest';
import { KEY_PROVIDERS } from '../../src/attestation/key-providers.ts';
import { configDigestV2 } from '../../src/attestation/launch/config-id.ts';
import { parseMrConfig } from '../../src/attestation/sev-snp/mr-config.ts';
import { formatAppKeys, type KeyProvider, parseAppKeys } from '../../src/client/app-keys.ts';
import { fixtureKeys } from '../support/agent-fixture.ts';
import { newRoot } from '../support/cli/project.ts';
import { CHALLENGE, machineOn } from '../support/verifier/machines.ts';
import { rowOf, verdictOn } from '../support/verifier/verdicts.ts';

const ROOT = newRoot();

it('numbers the providers in MRCONFIGID as upstream does', () => {
  const none = new Uint8Array();
  for (const [byte, keyProvider] of (['none', 'local-sgx', 'kms', 'tpm', 'sev-snp', 'tdx-seal'] as const).entries())
    expect(configDigestV2({ composeHash: none, appId: none, keyProvider, keyProviderId: none })).toEqual(
      keccak_256(Uint8Array.of(byte)),
    );
});

it.each(['SevSnp', 'Snp'])('reads a keys file with the tag %s', (tag) => {
  const keyProvider = { kind: 'sev-snp', key: 'k' } as const;
  const text = formatAppKeys({ ...fixtureKeys(), keyProvider }).replace('SevSnp', tag);
  expect(parseAppKeys(text).keyProvider).toEqual(keyProvider);
});

it.each<[KeyProvider, string]>([
  [{ kind: 'tdx-seal', key: 'k' }, '{"TdxSeal":{"key":"k"}}'],
  [{ kind: 'other', tag: 'Future', key: 'k' }, '{"Future":{"key":"k"}}'],
])('reads and writes the keys of %j', (keyProvider, json) => {
  const text = formatAppKeys({ ...fixtureKeys(), keyProvider });
  expect(text).toContain(`"key_provider":${json}`);
  expect(parseAppKeys(text).keyProvider).toEqual(keyProvider);
});

it('names the member of mr_config that it does not know', () => {
  const document = { version: 3, compose_hash: 'ab'.repeat(32), key_provider: 'sev-snp', future: 1 };
  expect(() => parseMrConfig(JSON.stringify(document))).toThrow('"future"');
});

it('accepts a machine with an unknown provider, but takes that provider for no KMS', async () => {
  const { machine, ...code } = machineOn('tdx');
  await machine.emitEvent?.('key-provider', Buffer.from(JSON.stringify({ name: 'future', id: ROOT })));
  const judge = (more: object) =>
    verdictOn(machine, { expected: { ...code, challenge: CHALLENGE, ...more }, accept: ['simulated'] });
  const verdict = await judge({});
  expect([verdict.accepted, rowOf(verdict, 'KMS')]).toEqual([true, expect.stringMatching(/^not checked: .*"future"/)]);
  expect((await judge({ kmsRoots: [ROOT] })).refusal?.code).toBe('KMS_ROOT_MISMATCH');
});

it("has a label for each provider on the agent's page", () => {
  const page = readFileSync(new URL('../../web/agent/page.js', import.meta.url), 'utf8');
  for (const { measured } of Object.values(KEY_PROVIDERS)) expect(page).toMatch(new RegExp(`${measured}'?: \\[`));
});
