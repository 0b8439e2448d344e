import { expect, it } from 'vitest';
import { formatAppKeys, parseAppKeys } from '../../src/client/app-keys.ts';

const KMS = { url: 'https://kms.example/prpc', pubkey: '3059' };
const EPOCHS = { root_epoch: 1, app_epoch: 2 };
const TEMPORARY_CA = { tmp_ca_key: 'key', tmp_ca_cert: 'certificate' };

/** In the key order of upstream dstack 0.6. */
const file = (kms: object, top: object = {}): string =>
  JSON.stringify({
    disk_crypt_key: '11'.repeat(32),
    env_crypt_key: '22'.repeat(32),
    sealed_env_key: '33'.repeat(32),
    k256_key: '44'.repeat(32),
    k256_signature: '55'.repeat(65),
    gateway_app_id: '',
    ca_cert: 'root',
    key_provider: { Kms: { ...KMS, ...kms } },
    ...top,
  });

it.each([
  ['upstream 0.6', file(EPOCHS), [1, 2]],
  ['upstream 0.6, one epoch missing', file({ app_epoch: 2 }), [0, 2]],
  ['upstream 0.5', file(TEMPORARY_CA, { sealed_env_key: undefined }), 'unknown'],
  ['a guest whose KMS has no sealed environments', file({}, { sealed_env_key: '' }), 'unknown'],
  ['version 0.1', file(TEMPORARY_CA, { ...EPOCHS, sealed_env_key: undefined }), [1, 2]],
])('reads the epochs in a file of %s', (_writer, text, expected) => {
  const { rootEpoch = 0, appEpoch = 0, epochsUnknown } = parseAppKeys(text);
  expect(epochsUnknown ? 'unknown' : [rootEpoch, appEpoch]).toEqual(expected);
  expect(parseAppKeys(formatAppKeys(parseAppKeys(text)))).toEqual(parseAppKeys(text));
});

it('writes an upstream file back byte for byte', () => {
  const text = file({ root_epoch: 0, app_epoch: 0 });
  expect(formatAppKeys(parseAppKeys(text))).toBe(text);
});

it('writes later epochs where upstream dstack reads them', () => {
  expect(formatAppKeys(parseAppKeys(file(TEMPORARY_CA, EPOCHS)))).toBe(file({ ...TEMPORARY_CA, ...EPOCHS }));
});

it.each([
  [file({ root_epoch: 0 }, EPOCHS), 'root_epoch differs from key_provider.Kms.root_epoch'],
  [file({ app_epoch: -1 }), 'key_provider.Kms.app_epoch'],
  [file({}, { sealed_env_key: '33' }), 'sealed_env_key'],
])('refuses wrong epochs and keys (%#)', (text, message) => {
  expect(() => parseAppKeys(text)).toThrow(message);
});
