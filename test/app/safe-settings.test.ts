import { writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { checkStart } from '../../src/app/agent/start-checks.ts';
import { logWeakChoices } from '../../src/daemon/config/weak-choices.ts';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { agentWeakChoices } from '../../src/guest-agent/config/weak-choices.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { trustsSimulatedHardware } from '../../src/kms/config/trusted-hardware.ts';
import { kmsWeakChoices } from '../../src/kms/config/weak-choices.ts';
import { readConfigFiles } from '../../src/lib/config/config-files.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { assertNotDebugged } from '../../src/verifier/config/debugging.ts';
import { certificate, extension, testKey } from '../support/mini-ca.ts';
import { scratch } from '../support/native/addon.ts';

const ca = certificatePem(certificate({ subject: 'CA', key: testKey('CA'), extensions: [extension.ca()] }).der);
const [HASH, TOKEN] = ['ab'.repeat(32), 't'.repeat(20)];
const SAFE = { admin: { auth_token_hash: HASH }, auth_api: { webhook: { url: 'https://policy.example', ca } } };
const roots = (files: object) => ({ attestation: { insecure_allow_external_trust_anchors: true, root_ca: files } });
const SIMULATED = roots({ tdx: 'tdx.pem', aws_nitro_enclave: 'aws.pem' });
const ANCHORS = 'core.attestation.insecure_allow_external_trust_anchors';
const DEV = { auth_api: { type: 'dev' } };
const webhook = (url: string, more = {}) => ({ auth_api: { webhook: { url }, ...more } });
const port = (admin: object) => ({ admin: { enabled: true, ...admin } });
const onChain = (url: string, more = {}) => ({
  auth_api: { type: 'chain', chain: { rpc_urls: [url], kms_contract: 'ab'.repeat(20), chain_id: 1 }, ...more },
});
const WAIVED = { insecure_allow_http: true, insecure_allow_few_providers: true };

const kmsWith = (core: object, environment = {}) =>
  parseKmsConfig({ core: { ...SAFE, ...core } }, 'kms.toml', environment);

describe('the KMS', () => {
  it.each<[object, string]>([
    [{ profile: 'strict-4' }, 'core: Unrecognized key: "profile"'],
    [{ accept: [] }, 'core: Unrecognized key: "accept"'],
    [{ handover: 'policy' }, 'core.handover: must be one of window, insecure-always, off'],
    [{ gcp_tdx_key_release: true }, 'Unrecognized key: "gcp_tdx_key_release"'],
    [{ audit: { directory: '' } }, 'core.audit.directory: must be a path'],
    [{ auth_api: { chain: { insecure_allow_http: true } } }, 'Unrecognized key: "insecure_allow_http"'],
    [{ enforce_self_authorization: false }, 'core.insecure_skip_self_authorization'],
    [{ auth_api: { type: 'dev', dev: { insecure_allow_vendor_roots: true } } }, '"insecure_allow_vendor_roots"'],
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
    [onChain('http://localhost'), []],
    [
      onChain('http://a.example', WAIVED),
      ['core.auth_api.insecure_allow_http', 'core.auth_api.insecure_allow_few_providers'],
    ],
    [port({ auth_token_hash: HASH, address: '0.0.0.0', tls: {} }), []],
    [{ audit: { insecure_no_disk: true } }, ['core.audit.insecure_no_disk']],
    [
      { ...DEV, ...roots({ tdx: 'a', aws_nitro_enclave: 'b', aws_nitro_tpm: 'c' }), aws_nitro_tpm_key_release: true },
      [ANCHORS],
    ],
    [webhook('http://auth-api:8000', { insecure_allow_http: true }), ['core.auth_api.insecure_allow_http']],
    [webhook('https://a.example', { insecure_allow_public_cas: true }), ['core.auth_api.insecure_allow_public_cas']],
    [{ image: { insecure_allow_any_acpi_tables: [HASH] } }, ['core.image.insecure_allow_any_acpi_tables']],
    [{ appraisal: { accepted_tcb_statuses: 'any' } }, ['core.appraisal.accepted_tcb_statuses']],
    [{ appraisal: { accepted_advisory_ids: 'any' } }, ['core.appraisal.accepted_advisory_ids']],
    [{ appraisal: { tcb_grace_period: 90 * 86_400 + 1 } }, ['core.appraisal.tcb_grace_period']],
    [{ evidence: { source: 'development', seed_file: 'seed' } }, ['core.evidence.source']],
    [{ ...SIMULATED, ...DEV, admin: {}, attest_rpc_cert: false, image: { verify: false } }, [ANCHORS]],
  ])('takes %j, and names %j as weak', (core, choices) => expect(kmsWeakChoices(kmsWith(core))).toEqual(choices));

  it('trusts simulated hardware with other roots, or with evidence of its own making', () => {
    const cores = [{}, SIMULATED, { evidence: { source: 'development', seed_file: 'seed' } }];
    expect(cores.map((core) => trustsSimulatedHardware(kmsWith(core)))).toEqual([false, true, true]);
  });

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

  it('names its weak choices in one line, and none in no line', () => {
    const lines: unknown[] = [];
    const log = { ...SILENT, warn: (...line: unknown[]) => void lines.push(line) };
    for (const choices of [[], ['a', 'b']]) logWeakChoices(choices, log);
    expect(lines).toEqual([[{ weakChoices: ['a', 'b'] }, 'weak choices: a, b']]);
  });

  it('runs under a debugger only with simulated roots', () => {
    const start = (core: object, execArgv: string[]) => () =>
      assertNotDebugged(kmsWith(core).attestation.rootCa, { execArgv, env: {} });
    expect(start({}, ['--inspect'])).toThrow('started with --inspect');
    expect(start({}, [])).not.toThrow();
    expect(start(SIMULATED, ['--inspect'])).not.toThrow();
  });
});

describe('the agent', () => {
  const agentWith = (settings: object) => parseAgentConfig(settings, 'dstack.toml');
  const core = (settings: object) => ({ default: { core: settings } });
  const socket = (methods: string[], more = {}) => ({ sockets: [{ address: 'unix:/s', methods, ...more }] });
  const OPEN = { address: '0.0.0.0', port: 1 };
  const ALLOWED = { ...OPEN, insecure_allow_network: true };

  it.each<[object, string]>([
    [core({ profile: 'strict-2' }), 'default.core: Unrecognized key: "profile"'],
    [core({ accept: [] }), 'default.core: Unrecognized key: "accept"'],
    [{ internal: OPEN }, 'internal.address: lets the network'],
    [{ 'internal-v0': { address: 'vsock:3', port: 1 } }, 'internal-v0.address: lets the network'],
    [socket(['metrics', 'identity'], OPEN), 'sockets.0.address: lets the network'],
    [socket(['evidence']), 'insecure-evidence'],
    [socket(['GetQuote']), 'sockets.0.methods: a container without keys'],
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
      {
        sockets: [
          { address: 'unix:/a', methods: ['keys'] },
          { ...ALLOWED, methods: ['insecure-evidence'] },
        ],
      },
      ['sockets.insecure_allow_network', 'sockets.methods'],
    ],
    [core({ platform: 'development', simulator: { mock_attestation_seed: HASH } }), ['default.core.platform']],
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
    [core({ accepted_tcb_statuses: ['OutOfDateConfigurationNeeded'] }), ['default.core.accepted_tcb_statuses']],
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
