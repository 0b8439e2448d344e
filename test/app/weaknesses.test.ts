import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { logWeaknesses, weaknessGauge } from '../../src/app/weaknesses.js';
import { SHARED_ENCLAVE_DEVICE_ID } from '../../src/attestation/evidence/legacy-device-id.js';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.js';
import { parseKmsConfig } from '../../src/kms/config/kms-config.js';
import { mergeDocuments } from '../../src/lib/config/merge.js';
import { AGENT_WEAKNESSES, agentWeaknesses, assertAgentProfile } from '../../src/guest-agent/config/weaknesses.js';
import {
  assertKmsProfile,
  KMS_WEAKNESSES,
  kmsWeaknesses,
  refusesShortTokens,
} from '../../src/kms/config/weaknesses.js';
import { SILENT } from '../../src/lib/log/log.js';
import { POLICY_PINS } from '../support/deploy/policy-pins.js';
import { authority, pem } from '../support/chain/authorities.js';
import { blocksOf } from '../support/page.js';

const idsOf = (weaknesses: readonly { id: string }[]): string[] => weaknesses.map(({ id }) => id);

/** These came after the first edition of the profile was released, and must never stop a start under it. */
const LATER = ['outdated-tcb', 'long-tcb-grace', 'shared-chain-host', 'node-debugging', 'raw-evidence-socket'];

/** The same for the second edition. An open gate for GCP is the cause of all three. */
const OF_GCP = ['gcp-vtpm', 'any-gcp-project', 'unlisted-gcp-images'];

function withDebugger(): void {
  vi.stubEnv('NODE_OPTIONS', '--inspect');
  onTestFinished(() => void vi.unstubAllEnvs());
}

function fileOf(content: unknown): string {
  const folder = mkdtempSync(join(tmpdir(), 'weaknesses-'));
  afterAll(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'file.json');
  writeFileSync(path, JSON.stringify(content));
  return path;
}

describe('a KMS', () => {
  const SOUND = {
    require_session_binding: true,
    gcp_tdx_key_release: false,
    expected_root: '02'.repeat(33),
    onboard: { enabled: false },
    handover: 'window',
    reserved_names: ['kms-2.example.com'],
    audit: { peers: ['https://kms-2.example.com'] },
    attestation: { collateral_cache_dir: '/var/cache/kms' },
    auth_api: { webhook: { url: 'https://policy.example.com', ca: POLICY_PINS.replaceAll('\\n', '\n') } },
  };
  const minimum = { sev_snp_tcb_requirements_file: fileOf([]) };
  const snp = { profile: 'strict', sev_snp_key_release: true, attestation: minimum };
  const admin = { enabled: true, auth_token: 'a'.repeat(20) };
  const pinned = (host: string) => ({ url: `https://${host}`, ca: pem(authority(`CA of ${host}`)) });
  const chain = { rpc_urls: ['https://localhost'], kms_contract: 'ab'.repeat(20), chain_id: 1 };
  const onChain = (...hosts: string[]) => ({
    auth_api: { type: 'chain', chain: { ...chain, rpc_urls: hosts.map(pinned) } },
  });
  const CAUSES: Record<string, object> = {
    'no-session-binding': { require_session_binding: false },
    'unpinned-root': { expected_root: null },
    'open-onboard': { onboard: { enabled: true } },
    'open-handover': { handover: 'policy' },
    'no-self-authorization': { enforce_self_authorization: false },
    'unattested-certificate': { attest_rpc_cert: false },
    'unverified-images': { image: { verify: false } },
    'unchecked-acpi-tables': { image: { insecure_allow_any_acpi_tables: ['ab'.repeat(32)] } },
    'any-tcb-status': { appraisal: { accepted_tcb_statuses: 'any' } },
    'any-advisory': { appraisal: { accepted_advisory_ids: 'any' } },
    'shared-enclave-device': { appraisal: { measurements: { device_id: [SHARED_ENCLAVE_DEVICE_ID] } } },
    'simulated-evidence': { attestation: { insecure_allow_external_trust_anchors: true } },
    'snp-no-minimum': { ...snp, attestation: {} },
    'snp-minimum-void': { ...snp, appraisal: { accepted_tcb_statuses: ['UpToDate', 'OutOfDate'] } },
    'snp-minimum-lowerable': { ...snp, accept: ['snp-minimum-lowerable'] },
    'snp-revocation-optional': { ...snp, accept: ['snp-revocation-optional'] },
    'nitro-tpm': { aws_nitro_tpm_key_release: true },
    'development-policy': { auth_api: { type: 'dev' } },
    'plain-http-policy': { auth_api: { webhook: { url: 'http://auth-api:8000', ca: undefined } } },
    'unpinned-policy': { auth_api: { webhook: { ca: undefined } } },
    'single-chain-endpoint': { auth_api: { type: 'chain', chain } },
    'open-admin': { admin: { enabled: true, insecure_no_auth: true } },
    'plain-http-admin': { admin: { ...admin, address: '0.0.0.0' } },
    'short-admin-token': { admin: { ...admin, auth_token: 'a' } },
    'second-admin-token': { admin: { ...admin, auth_token_hash: 'ab'.repeat(32) } },
    'any-proxy': { admin: { ...admin, proxy_protocol: true, trusted_proxies: ['10.0.0.0/8', '0.0.0.0/1'] } },
    'unreserved-names': { reserved_names: [] },
    'unwatched-audit-log': { audit: { peers: [] } },
    'unsynced-audit-log': { audit: { directory: '' } },
    'no-collateral-cache': { attestation: { collateral_cache_dir: null } },
    'separate-tls-key': { keyring_dir: '/var/lib/roots' },
    'outdated-tcb': { appraisal: { accepted_tcb_statuses: ['UpToDate', 'OutOfDateConfigurationNeeded'] } },
    'long-tcb-grace': { appraisal: { tcb_grace_period: 90 * 86_400 + 1 } },
    'shared-chain-host': onChain('a.example', 'b.example', 'A.example.:8443'),
    'shared-chain-ca': {
      auth_api: { type: 'chain', chain: { ...chain, rpc_urls: ['https://a.example', 'https://b.example'] } },
    },
  };
  const kms = (core: object) => parseKmsConfig({ core: mergeDocuments(SOUND, { ...core }) }, 'test');

  it.each([
    {},
    snp,
    { admin },
    { admin: { enabled: true, auth_token_hash: 'ab'.repeat(32) } },
    { handover: 'off', onboard: { public_key_handover: false } },
    { attestation: minimum },
    onChain('a.example', 'b.example', 'c.example.:8443'),
    { appraisal: { tcb_grace_period: 90 * 86_400, accepted_tcb_statuses: ['UpToDate', 'ConfigurationNeeded'] } },
    { onboard: { enabled: true, address: '127.0.0.1' } },
  ])('has none with %j', (core) => {
    expect(kmsWeaknesses(kms(core))).toEqual([]);
  });

  it.each(['default', 'strict', 'strict-2'])('that is open to GCP reports that under %s, and starts', (profile) => {
    const { gcp_tdx_key_release: _closed, ...released } = SOUND;
    const config = parseKmsConfig({ core: { ...released, profile } }, 'test');
    expect(idsOf(kmsWeaknesses(config))).toEqual(OF_GCP);
    expect(() => assertKmsProfile(config)).not.toThrow();
  });

  it('that is open to GCP must accept that under strict-3, and name its projects', () => {
    const open = { profile: 'strict-3', gcp_tdx_key_release: true };
    expect(() => assertKmsProfile(kms(open))).toThrow(/"strict-3".*gcp-vtpm.*any-gcp-project/s);
    const named = { ...open, gcp_projects: [1], accept: ['gcp-vtpm'] };
    expect(kmsWeaknesses(kms(named))).toMatchObject([{ id: 'gcp-vtpm', accepted: true }]);
    expect(idsOf(kmsWeaknesses(kms({ ...named, accept: OF_GCP })))).toEqual(['gcp-vtpm', 'unlisted-gcp-images']);
  });

  const single = Object.keys(KMS_WEAKNESSES).filter((id) => !OF_GCP.includes(id));
  it.each(single)('has %s for its cause alone, and under the profile must accept it', (id) => {
    const cause = CAUSES[id] ?? {};
    if (id === 'node-debugging') withDebugger();
    expect(idsOf(kmsWeaknesses(kms(cause)))).toEqual(id === 'snp-minimum-void' ? [id, 'outdated-tcb'] : [id]);
    assertKmsProfile(kms({ ...cause, profile: 'default' }));
    assertKmsProfile(kms({ ...cause, profile: 'strict', accept: [id] }));
    const first = { 'unpinned-policy': 3, 'shared-chain-ca': 4 }[id] ?? (LATER.includes(id) ? 2 : 1);
    for (const [index, profile] of ['strict', 'strict-2', 'strict-3', 'strict-4'].entries()) {
      const refusal = expect(() => assertKmsProfile(kms({ ...cause, profile })));
      // The profile itself removes those that the cause has to accept.
      if ('accept' in cause || index + 1 < first) refusal.not.toThrow();
      else refusal.toThrow(`weakness ${id}: `);
    }
  });

  it.each([
    [{ evidence: { source: 'development', seed_file: '/etc/seed' } }, ['simulated-evidence']],
    [
      { auth_api: { type: 'chain', chain: { ...chain, rpc_urls: ['http://a.example'], insecure_allow_http: true } } },
      ['plain-http-policy', 'single-chain-endpoint'],
    ],
    [{ attestation: { collateral_cache_dir: null, collateral_file: '/etc/collateral.json' } }, []],
    [{ sev_snp_key_release: true }, ['snp-no-minimum', 'snp-revocation-optional']],
  ])('with %j has %j', (core, expected) => {
    expect(idsOf(kmsWeaknesses(kms(core)))).toEqual(expected);
  });

  it('takes all names of this machine for one host', () => {
    expect(idsOf(kmsWeaknesses(kms(onChain('localhost', '127.0.0.1'))))).toEqual(['shared-chain-host']);
  });

  it.each([
    ['--inspect-brk=0', true],
    ['--tls_keylog=a', true],
    ['--in"spect"', true],
    ['--inspect-port=0', false],
  ])('with the Node option %s shows its secrets: %s', (option, isWeak) => {
    for (const launch of [
      { execArgv: [option], env: {} },
      { execArgv: [], env: { NODE_OPTIONS: option } },
    ])
      expect(idsOf(kmsWeaknesses(kms({}), launch))).toEqual(isWeak ? ['node-debugging'] : []);
  });

  it.each([
    ['::ffff:0:0/96', true],
    ['::/64', true],
    ['::ffff:128.0.0.0/97', true],
    ['::ffff:10.0.0.0/104', false],
    ['fd00::/8', false],
    ['fc00::/7', false],
    ['fc00::/6', true],
    ['10.0.0.0/8', false],
    ['10.0.0.0/7', true],
  ])('with the proxies %s trusts everybody: %s', (range, isWeak) => {
    const config = kms({ admin: { ...admin, proxy_protocol: true, trusted_proxies: [range] } });
    expect(idsOf(kmsWeaknesses(config))).toEqual(isWeak ? ['any-proxy'] : []);
  });

  it.each([
    [{ profile: 'strict-2' }, true],
    [{ profile: 'strict' }, false],
    [{ profile: 'strict-2', accept: ['short-admin-token'] }, false],
  ])('with %j refuses a short token when it is presented: %s', (core, refuses) => {
    expect(refusesShortTokens(kms(core).profile)).toBe(refuses);
  });

  it('refuses a misspelt id, with any profile', () => {
    expect(() => assertKmsProfile(kms({ accept: ['open_admin'] }))).toThrow(/core.accept.0: .*did you mean open-admin/);
  });
});

describe('an agent', () => {
  const pinned = { keyProvider: 'kms', keyProviderId: Uint8Array.of(1) };
  const ids = (settings: object, compose: typeof pinned | null = pinned): string[] => {
    const sound = { default: { core: { provisioning: { bind_session: true } } } };
    return idsOf(agentWeaknesses(parseAgentConfig(mergeDocuments(sound, { ...settings }), 'test'), compose));
  };
  const provisioning = (keys: object) => ({ default: { core: { provisioning: keys } } });
  const statuses = (status: string) => ({ default: { core: { accepted_tcb_statuses: ['UpToDate', status] } } });
  const socket = (methods: string[], address = '127.0.0.1') => ({ sockets: [{ address, port: 8092, methods }] });

  it.each([
    [socket(['keys']), []],
    [socket(['keys'], '0.0.0.0'), ['open-key-socket']],
    [{ 'internal-v0': { address: '0.0.0.0', port: 8092 } }, ['open-key-socket']],
    [{ internal: { address: 'vsock:3', port: 8092 } }, ['open-key-socket']],
    [socket(['challenge']), []],
    [socket(['evidence', 'keys']), []],
    [socket(['challenge', 'Attest']), ['raw-evidence-socket']],
    [socket(['GetQuote']), ['raw-evidence-socket']],
    [socket(['GetAttestation']), ['raw-evidence-socket']],
    [statuses('SWHardeningNeeded'), []],
  ])('with %j has %j', (settings, expected) => {
    expect(ids(settings)).toEqual(expected);
  });

  it.each(['development', 'fixture'] as const)('has simulated evidence on the platform %s', (platform) => {
    const config = parseAgentConfig(provisioning({ bind_session: true }), 'test');
    expect(idsOf(agentWeaknesses({ ...config, core: { ...config.core, platform } }, pinned))).toEqual([
      'simulated-evidence',
    ]);
  });

  it('is stopped by the later ones under the second edition only', () => {
    withDebugger();
    const under = (profile: string) => () => {
      const core = { profile, provisioning: { bind_session: true }, accepted_tcb_statuses: ['OutOfDate'] };
      assertAgentProfile(parseAgentConfig({ ...socket(['evidence']), default: { core } }, 'test'), pinned);
    };
    expect(under('strict')).not.toThrow();
    expect(under('strict-2')).toThrow(/"strict-2".*outdated-tcb.*raw-evidence-socket.*node-debugging/s);
  });

  it('has each for its cause alone', () => {
    const unpinned = { ...pinned, keyProviderId: new Uint8Array() };
    expect([
      ids(provisioning({ bind_session: false })),
      ids({}, unpinned),
      ids(provisioning({ insecure_allow_unattested_kms: true })),
      ids({ default: { core: { insecure_allow_external_trust_anchors: true } } }),
      ids({ external: { proxy_protocol: true, trusted_proxies: ['::/0'] } }),
      ids({ internal: { address: '0.0.0.0', port: 8091 } }),
      ids(statuses('OutOfDate')),
      ids(socket(['evidence'])),
    ]).toEqual(
      Object.keys(AGENT_WEAKNESSES)
        .filter((id) => id !== 'node-debugging')
        .map((id) => [id]),
    );
    expect(ids(provisioning({ insecure_allow_unpinned_kms: true }), null)).toEqual(['unpinned-kms']);
    expect(ids(provisioning({ key_provider_id: 'ab' }), unpinned)).toEqual([]);
    expect(ids(provisioning({ bind_session: false }), { ...unpinned, keyProvider: 'local' })).toEqual([]);
  });
});

it('every KMS of the guides is strict, and accepts only the weaknesses that it has', () => {
  const practice = (page: string): string =>
    /^## Practise on a laptop$[^]*?^## /m.exec(readFileSync(page, 'utf8'))?.[0] ?? '';
  const [shared, ...files] = [
    'docs/reference/kms-by-hand.md',
    ...readdirSync('docs/guides').map((name) => `docs/guides/${name}`),
  ]
    .flatMap((page) => blocksOf(page).filter(({ text }) => !practice(page).includes(text)))
    // A table to add to the reader's file is no whole configuration.
    .filter(({ mark, text }) => /^kms.*\.toml$/.test(mark) && !text.startsWith('[core.admin]'));
  expect(files.length).toBeGreaterThan(0);
  for (const { mark, text } of files) {
    // The holders' keys are placeholders.
    const [settings] = text
      .replace('<root public key>', `02${'11'.repeat(32)}`)
      .replace(/<SHA-256 of .*?>/, '11'.repeat(32))
      .split(/^\[core\.backup]|^backup\./m);
    const kms = parseKmsConfig(mergeDocuments(parse(String(shared?.text)), parse(settings as string)), mark);
    expect(kms.profile, text).toEqual({ isStrict: true, edition: 4, accepted: idsOf(kmsWeaknesses(kms)) });
  }
});

it('the agent of the OS image guide has no weakness if its compose file pins the KMS', () => {
  const { text = '' } = blocksOf('docs/guides/os-image.md').find(({ language }) => language === 'toml') ?? {};
  const config = parseAgentConfig(parse(text), 'dstack.toml');
  const found = (pin: number): string[] =>
    idsOf(agentWeaknesses(config, { keyProvider: 'kms', keyProviderId: new Uint8Array(pin) }));
  expect([config.core.profile.edition, found(91), found(0)]).toEqual([2, [], ['unpinned-kms']]);
});

it('the first edition of the profile gains no weakness', () => {
  const first = (catalogue: Readonly<Record<string, { edition?: number }>>) =>
    Object.values(catalogue).filter(({ edition }) => edition === undefined).length;
  expect([first(KMS_WEAKNESSES), first(AGENT_WEAKNESSES)]).toEqual([30, 6]);
});

it('the second edition gains none either', () => {
  const second = (catalogue: Readonly<Record<string, { edition?: number }>>) =>
    Object.values(catalogue).filter(({ edition }) => edition === 2).length;
  expect([second(KMS_WEAKNESSES), second(AGENT_WEAKNESSES)]).toEqual([4, 3]);
});

it('nor does the third', () => {
  const third = Object.entries(KMS_WEAKNESSES).filter(([, { edition }]) => edition === 3);
  expect(third.map(([id]) => id)).toEqual([...OF_GCP, 'unpinned-policy']);
});

it('log and metrics tell accepted weaknesses from the others', () => {
  const found = [true, false].map((accepted) => ({ id: 'a', says: 'cause', remedy: 'cure', accepted }));
  const log = { ...SILENT, info: vi.fn(), warn: vi.fn() };
  logWeaknesses(found, log);
  expect(log.info.mock.calls).toEqual([[{ weakness: 'a' }, 'accepted weakness a: cause']]);
  expect(log.warn.mock.calls).toEqual([[{ weakness: 'a' }, 'weakness a: cause; cure']]);
  expect(weaknessGauge(found)).toMatchObject({
    samples: ['true', 'false'].map((accepted) => ({ labels: { id: 'a', accepted }, value: 1 })),
  });
});
