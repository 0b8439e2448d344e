import { readdirSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { checkStart } from '../../src/app/agent/start-checks.js';
import { checkConfig } from '../../src/cli/config/check.js';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.js';
import { agentWeakChoices } from '../../src/guest-agent/config/weak-choices.js';
import { parseKmsConfig } from '../../src/kms/config/kms-config.js';
import { kmsWeakChoices } from '../../src/kms/config/weak-choices.js';
import { readConfigFiles } from '../../src/lib/config/config-files.js';
import { SILENT } from '../../src/lib/log/log.js';
import { certificatePem } from '../../src/lib/x509/pem.js';
import { clock, testApp } from '../support/development-kms.js';
import { Replica, stopAll } from '../support/kms/replica.js';
import { certificate, extension, testKey } from '../support/mini-ca.js';
import { scratch } from '../support/native/addon.js';

const ca = certificatePem(certificate({ subject: 'CA', key: testKey('CA'), extensions: [extension.ca()] }).der);
const [HASH, TOKEN] = ['ab'.repeat(32), 't'.repeat(20)];
const SAFE = { admin: { auth_token_hash: HASH }, auth_api: { webhook: { url: 'https://policy.example', ca } } };
const roots = (files: object) => ({ attestation: { insecure_allow_external_trust_anchors: true, root_ca: files } });
const SIMULATED = roots({ tdx: 'tdx.pem', aws_nitro_enclave: 'aws.pem' });
const ANCHORS = 'core.attestation.insecure_allow_external_trust_anchors';
const DEV = { auth_api: { type: 'dev' } };
const webhook = (url: string, more = {}) => ({ auth_api: { webhook: { url }, ...more } });
const port = (admin: object) => ({ admin: { enabled: true, ...admin } });

const kmsWith = (core: object, environment = {}) =>
  parseKmsConfig({ core: { ...SAFE, ...core } }, 'kms.toml', environment);

describe('the KMS', () => {
  it.each<[object, string]>([
    [{ profile: 'strict-4' }, 'core.profile: this setting no longer exists'],
    [{ accept: [] }, 'core.accept: this setting no longer exists'],
    [{ handover: 'policy' }, 'write "insecure-always"'],
    [{ enforce_self_authorization: false }, 'core.insecure_skip_self_authorization'],
    [{ auth_api: { type: 'dev', dev: { insecure_allow_vendor_roots: true } } }, 'insecure_allow_vendor_roots: this'],
    [{ auth_api: {} }, 'core.auth_api: names no policy'],
    [{ auth_api: { type: 'webhook' } }, 'core.auth_api.webhook.url: is missing'],
    [{ auth_api: { ...SAFE.auth_api, file: { path: 'p' } } }, 'has webhook and file'],
    [webhook('http://auth-api:8000'), 'insecure_allow_http'],
    [webhook('http://127.evil.example', { insecure_allow_public_cas: true }), 'insecure_allow_http'],
    [webhook('https://policy.example', { insecure_allow_http: true }), 'core.auth_api.webhook.ca: is missing'],
    [DEV, 'every real machine'],
    [{ ...DEV, ...roots({ tdx: 'tdx.pem' }) }, 'every real machine'],
    [{ ...DEV, ...roots({ aws_nitro_enclave: 'aws.pem' }) }, 'every real machine'],
    [{ ...DEV, ...SIMULATED, aws_nitro_tpm_key_release: true }, 'every real machine'],
    [{ attest_rpc_cert: false }, 'core.attest_rpc_cert'],
    [{ image: { verify: false } }, 'core.image.verify'],
    [{ image: { verify: false }, ...roots({}) }, 'core.image.verify'],
    [{ admin: {} }, 'nobody could open the window'],
    [{ admin: { enabled: false, auth_token_hash: HASH } }, 'nobody could open the window'],
    [port({ insecure_no_auth: true }), 'nobody could open the window'],
    [port({ auth_token: TOKEN.slice(1) }), 'can be guessed'],
    [port({ auth_token: TOKEN, auth_token_hash: HASH }), 'keep one'],
    [port({ auth_token: TOKEN, address: '0.0.0.0' }), 'core.admin.tls: is missing'],
    [{ ...SIMULATED, ...port({ insecure_no_auth: true, address: '::', tls: {} }) }, 'works only on loopback'],
  ])('refuses %j', (core, cause) => expect(() => kmsWith(core)).toThrow(cause));

  it.each<[object, string[]]>([
    [{}, []],
    [{ enforce_self_authorization: true }, []],
    [{ auth_api: { file: { path: 'p' } } }, []],
    [webhook('http://127.0.0.1:8000'), []],
    [webhook('https://[::1]'), []],
    [port({ auth_token: TOKEN }), []],
    [{ ...port({ insecure_no_auth: true }), handover: 'off' }, []],
    [{ appraisal: { tcb_grace_period: 90 * 86_400, accepted_tcb_statuses: ['SWHardeningNeeded'] } }, []],
    [{ admin: {}, handover: 'insecure-always' }, ['core.handover']],
    [{ insecure_skip_self_authorization: true }, ['core.insecure_skip_self_authorization']],
    [{ insecure_keys_without_proof: true }, ['core.insecure_keys_without_proof']],
    [{ insecure_join_unbound: true }, ['core.insecure_join_unbound']],
    [webhook('http://auth-api:8000', { insecure_allow_http: true }), ['core.auth_api.insecure_allow_http']],
    [webhook('https://a.example', { insecure_allow_public_cas: true }), ['core.auth_api.insecure_allow_public_cas']],
    [{ image: { insecure_allow_any_acpi_tables: [HASH] } }, ['core.image.insecure_allow_any_acpi_tables']],
    [{ appraisal: { accepted_tcb_statuses: 'any' } }, ['core.appraisal.accepted_tcb_statuses']],
    [{ appraisal: { accepted_advisory_ids: 'any' } }, ['core.appraisal.accepted_advisory_ids']],
    [{ appraisal: { tcb_grace_period: 90 * 86_400 + 1 } }, ['core.appraisal.tcb_grace_period']],
    [{ evidence: { source: 'development', seed_file: 'seed' } }, ['core.evidence.source']],
    [{ ...SIMULATED, ...DEV, admin: {}, attest_rpc_cert: false, image: { verify: false } }, [ANCHORS]],
  ])('takes %j, and names %j as weak', (core, choices) => expect(kmsWeakChoices(kmsWith(core))).toEqual(choices));

  it("names all that upstream's file lacks at once", () => {
    const core = { admin: { enabled: false }, ...webhook('http://auth-api:8000', { type: 'webhook' }) };
    expect(() => kmsWith(core)).toThrow(/insecure_allow_http = true; core.admin.auth_token_hash: is missing/);
  });

  it('reads no token from the environment beside a hash', () => {
    const { tcp } = kmsWith({}, { DSTACK_KMS_ADMIN_TOKEN: TOKEN, ADMIN_API_TOKEN: TOKEN }).admin;
    expect(tcp).toMatchObject({ token: null, tokenHash: HASH });
  });

  it('keeps collateral beside its roots', () => {
    const folderOf = (core: object) => kmsWith({ cert_dir: '/c', ...core }).attestation.collateralCache.directory;
    expect([{}, { keyring_dir: '/k' }, { attestation: { collateral_file: 'f' } }].map(folderOf)).toEqual([
      '/c/collateral',
      '/k/collateral',
      null,
    ]);
  });

  it('names its weak choices in one line, in its log and in the check', async () => {
    const lines: string[] = [];
    const log = { ...SILENT, warn: (_: object, line: string) => void lines.push(line) };
    const kms = await Replica.onboarding([], { core: { handover: 'insecure-always' }, overrides: { clock, log } });
    const expected = [`weak choices: core.handover, ${ANCHORS}, core.evidence.source`];
    expect(lines.filter((line) => line.includes('weak'))).toEqual(expected);
    expect((await checkConfig('kms', kms.writeConfig(), {})).warnings).toEqual(expected);
  });

  it('refuses a start before it touches its keys, so that a mended one serves them and hands them on', async () => {
    onTestFinished(stopAll);
    const app = testApp('kept');
    const kms = await Replica.bootstrap([app]);
    const key = await kms.key(app);
    await kms.stop();
    const files = readdirSync(kms.workspace.keys, { recursive: true });
    const real = { attestation: { collateral_file: kms.path('collateral.json') } };
    for (const core of [{ handover: 'policy' }, webhook('http://auth-api.invalid'), real]) {
      kms.core = core;
      await expect(kms.start()).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
    }
    vi.stubEnv('NODE_OPTIONS', '--heap-prof');
    kms.core = { ...real, handover: 'off' };
    await expect(kms.start()).rejects.toThrow('--heap-prof');
    expect(readdirSync(kms.workspace.keys, { recursive: true })).toEqual(files);

    // Simulated roots allow that option.
    kms.core = {};
    await kms.start();
    vi.unstubAllEnvs();
    expect(await (await kms.join()).key(app)).toEqual(key);
  });
});

describe('the agent', () => {
  const agentWith = (settings: object) => parseAgentConfig(settings, 'dstack.toml');
  const core = (settings: object) => ({ default: { core: settings } });
  const socket = (methods: string[], more = {}) => ({ sockets: [{ address: 'unix:/s', methods, ...more }] });
  const OPEN = { address: '0.0.0.0', port: 1 };
  const ALLOWED = { ...OPEN, insecure_allow_network: true };

  it.each<[object, string]>([
    [core({ profile: 'strict-2' }), 'default.core.profile: this setting no longer exists'],
    [core({ accept: [] }), 'default.core.accept: this setting no longer exists'],
    [{ internal: OPEN }, 'internal.address: lets the network'],
    [{ 'internal-v0': { address: 'vsock:3', port: 1 } }, 'internal-v0.address: lets the network'],
    [socket(['metrics', 'identity'], OPEN), 'sockets.0.address: lets the network'],
    [socket(['evidence']), 'the group "evidence" no longer exists'],
    [socket(['GetQuote']), 'insecure-evidence'],
    [socket(['challenge', 'Attest']), 'insecure-evidence'],
    [socket(['GetAttestation']), 'insecure-evidence'],
  ])('refuses %j', (settings, cause) => expect(() => agentWith(settings)).toThrow(cause));

  it.each<[object, string[]]>([
    [{}, []],
    [{ internal: { address: '127.0.0.1', port: 1 }, 'internal-v0': { ...OPEN, enabled: false } }, []],
    [socket(['metrics'], OPEN), []],
    [socket(['challenge']), []],
    [socket(['keys', 'GetQuote']), []],
    [{ internal: ALLOWED }, ['internal.insecure_allow_network']],
    [{ 'internal-v0': ALLOWED }, ['internal-v0.insecure_allow_network']],
    [socket(['keys'], ALLOWED), ['sockets.insecure_allow_network']],
    [socket(['insecure-evidence']), ['sockets.methods']],
    [
      core({ provisioning: { insecure_allow_unpinned_kms: true } }),
      ['default.core.provisioning.insecure_allow_unpinned_kms'],
    ],
    [
      core({ provisioning: { insecure_allow_unattested_kms: true } }),
      ['default.core.provisioning.insecure_allow_unattested_kms'],
    ],
    [core({ insecure_allow_external_trust_anchors: true }), ['default.core.insecure_allow_external_trust_anchors']],
    [core({ platform: 'fixture', simulator: { attestation_file: 'f' } }), ['default.core.platform']],
    [core({ accepted_tcb_statuses: ['UpToDate', 'OutOfDate'] }), ['default.core.accepted_tcb_statuses']],
  ])('takes %j, and names %j as weak', (settings, choices) =>
    expect(agentWeakChoices(agentWith(settings))).toEqual(choices),
  );

  it('starts under a debugger only in simulation', () => {
    vi.stubEnv('NODE_OPTIONS', '--inspect');
    const refusalsOf = (settings: object): string =>
      checkStart({ config: agentWith(core(settings)), compose: null, sys: null, runtimeEventLog: '', needsKeys: false })
        .refusals.map(({ error }) => String(error))
        .join();
    expect(refusalsOf({})).toContain('--inspect');
    expect(refusalsOf({ platform: 'development', simulator: { mock_attestation_seed: HASH } })).toBe('');
  });
});

it('a named file keeps those of the working directory out', async () => {
  const folder = await scratch();
  const [system, here, named] = ['system', 'here', 'named'].map((name) => {
    writeFileSync(join(folder, `${name}.toml`), `${name} = true`);
    return join(folder, `${name}.toml`);
  }) as [string, string, string];
  const defaults = [system, relative('.', here)];
  expect(readConfigFiles(null, defaults).value).toEqual({ system: true, here: true });
  expect(readConfigFiles(named, defaults).value).toEqual({ system: true, named: true });
});
