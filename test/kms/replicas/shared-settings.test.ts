import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { generateAgeKey } from '../../../src/kms/backup/age.ts';
import { readBackup, writeBackup } from '../../../src/kms/backup/backup-file.ts';
import { readState } from '../../../src/kms/backup/backup-state.ts';
import { sealBackup } from '../../../src/kms/backup/seal.ts';
import { completedConfig, NAMED_ROOTS } from '../../support/kms/completed-config.ts';
import { NOTHING_SERVED } from '../../../src/kms/epochs/served-epochs.ts';
import { differingSettings, settingsDigest } from '../../../src/kms/replicas/settings-digest.ts';
import { sharedSettings } from '../../../src/kms/replicas/shared-settings.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { authority, pem } from '../../support/chain/authorities.ts';

const of = (core: object) => sharedSettings(completedConfig({ core }, 'kms.toml'));
const between = (one: object, other: object) => differingSettings(of(one), settingsDigest(of(other)));
const file = (path: string) => ({ auth_api: { type: 'file', file: { path } } });
const service = (url: string) => ({ auth_api: { webhook: { url, ca: pem(authority('p')) } } });
const chain = (more = {}) => ({
  auth_api: {
    type: 'chain',
    chain: { rpc_urls: ['https://localhost/SECRET'], kms_contract: 'ab'.repeat(20), chain_id: 1, ...more },
  },
});
const backup = (...names: string[]) => ({
  backup: { threshold: 2, holders: names.map((name) => ({ name, recipient: `age1${name.repeat(58)}` })) },
});

it.each([
  ['identity.issuer', {}, { identity: { issuer: 'https://kms.example' } }],
  ['identity.trust_domain', {}, { identity: { trust_domain: 'example.internal' } }],
  ['appraisal.tcb_grace_period', {}, { appraisal: { tcb_grace_period: 1 } }],
  ['appraisal.measurements.device_id', {}, { appraisal: { measurements: { device_id: [] } } }],
  ['require_session_binding', {}, { require_session_binding: true }],
  ['aws_nitro_tpm_key_release', {}, { aws_nitro_tpm_key_release: true }],
  ['backup.holders', backup('a', 'c'), backup('a', 'd')],
  ['auth_api.type', file('/a'), chain()],
  ['auth_api.chain.chain_id', chain(), chain({ chain_id: 2 })],
  ['auth_api.webhook.url', service('https://p.example/staging'), service('https://p.example/production')],
])('finds a difference in core.%s from both sides', (name, one, other) => {
  expect([between(one, other), between(other, one)]).toEqual([[`core.${name}`], [`core.${name}`]]);
});

it.each([
  ['paths', file('/a'), { ...file('/b'), cert_dir: '/b', image: { cache_dir: '/b' } }],
  ['addresses', {}, { onboard: { port: 1 }, reserved_names: ['a'], audit: { peers: ['https://a.example'] } }],
  ['defaults', {}, { identity: { svid_lifetime: 3600 } }],
  ['order', backup('a', 'c'), backup('c', 'a')],
  ['credentials', service('https://a:b@p.example/?key=1'), service('https://p.example')],
  ['providers and spelling', chain(), chain({ rpc_urls: ['http://127.0.0.1'], kms_contract: `0x${'AB'.repeat(20)}` })],
])('ignores %s', (_, one, other) => {
  expect(of(one)).toEqual(of(other));
});

it('lets a replica with pinned endpoints stand beside one without', () => {
  const released = chain();
  const pinned = chain({ rpc_urls: [{ url: 'https://localhost', ca: pem(authority('a')) }] });
  expect(settingsDigest(of(pinned))).toEqual(settingsDigest(of(released)));
  expect([between(pinned, released), between(released, pinned)]).toEqual([[], []]);
});

it('shows no secret', () => {
  const admin = { enabled: true, port: 1, auth_token: 'SECRET'.repeat(4) };
  const mirrors = {
    image: { download_url: 'https://i.example/SECRET/{OS_IMAGE_HASH}' },
    attestation: { urls: { pccs: 'https://p.example/SECRET' } },
  };
  for (const core of [chain(), service('https://SECRET:SECRET@p.example/SECRET?SECRET'), { admin }, mirrors])
    expect([...of(core)].join()).not.toContain('SECRET');
});

it('names each setting as kms.toml does', () => {
  const refusal = (name: string): string => {
    try {
      const document = name.split('.').reduceRight<unknown>((value, key) => ({ [key]: value }), [[]]);
      return String(completedConfig(document, 'kms.toml').persist);
    } catch (error) {
      return String(error);
    }
  };
  expect(refusal('core.identity.nothing')).toMatch(/unknown|unrecognized/i);
  for (const core of [{}, file('/a'), chain(), { auth_api: { type: 'dev' }, attestation: NAMED_ROOTS }])
    for (const name of of(core).keys())
      // Only the digest has this name.
      if (name !== 'core.gcp_tdx_key_release') expect(refusal(name)).not.toMatch(/unknown|unrecognized/i);
});

it('compares a future setting, but not with a release that lacks it', () => {
  const future = (newLimit: number) => sharedSettings(Object.assign(completedConfig({}, 'kms.toml'), { newLimit }));
  expect(differingSettings(future(1), settingsDigest(future(2)))).toEqual(['core.new_limit']);
  expect(differingSettings(future(1), settingsDigest(of({})))).toEqual([]);
});

it('has a digest that fits into the largest share of a backup', async () => {
  const [root, { recipient }] = [generateRootKeys(randomBytes, 1e9), await generateAgeKey()];
  const state = { served: NOTHING_SERVED, domain: 'a'.repeat(253), settings: settingsDigest(of(chain())) };
  const policy = { threshold: 2, holders: ['a', 'b'].map((name) => ({ name, recipient })) };
  const sealed = await sealBackup({ ...root, roots: [root] }, policy, { random: randomBytes, now: 1e9 }, state);
  expect(readState(readBackup(writeBackup(sealed)))?.settings).toEqual(state.settings);
});
