import { SHARED_ENCLAVE_DEVICE_ID } from '../../../src/attestation/evidence/legacy-device-id.ts';
import { describe, expect, it } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';

const invalid = (value: unknown, key: string): void => {
  expect(() => completedConfig(value, 'kms.toml')).toThrowError(
    expect.objectContaining({ code: 'CONFIG_INVALID', message: expect.stringContaining(key) }),
  );
};

describe('KMS configuration', () => {
  it('has the documented defaults, every one of them the safe choice', () => {
    expect(completedConfig({}, 'built-in')).toEqual({
      rpc: { address: '0.0.0.0', port: 8000, healthPort: null, peerShare: 0.25, altNames: [] },
      admin: {
        socket: '/etc/kms/certs/admin.sock',
        tcp: {
          address: '0.0.0.0',
          port: 8001,
          token: null,
          tokenHash: 'ab'.repeat(32),
          tls: 'rpc',
          openBeforeKeys: false,
          htpasswdFile: null,
        },
      },
      identity: { svidLifetime: 3600, trustDomain: null, issuer: null, tokenLifetime: 300 },
      backup: null,
      handover: 'window',
      onboard: { enabled: true, autoBootstrapDomain: '', address: '0.0.0.0', port: 8000, allowedHosts: [] },
      certDir: '/etc/kms/certs',
      keyringDir: null,
      persist: true,
      insecureJoinUnbound: false,
      expectedRoots: null,
      join: [],
      joinTicketFile: null,
      joinTokenFile: null,
      publicHandover: true,
      readOnly: null,
      withoutEffect: [],
      siteName: '',
      reservedNames: [],
      enforceSelfAuthorization: true,
      attestRpcCert: true,
      image: {
        verify: true,
        knownMeasurements: null,
        gcpFirmware: ['0cca9ec161b09288802e5a112255d21340ed5b797f5fe29cecccfd8f67b9f802'],
        insecureAnyAcpiTables: [],
        cacheDir: '/usr/share/dstack/images',
        downloadUrl: null,
        downloadTimeoutSeconds: 120,
      },
      requireSessionBinding: false,
      insecureKeysWithoutProof: false,
      sevSnpKeyRelease: false,
      nitroEnclaveKeyRelease: true,
      nitroTpmKeyRelease: false,
      gcpProjects: [],
      metricsEnabled: true,
      audit: { directory: null, insecureNoDisk: false, segmentBytes: 4_194_304, peers: [] },
      authApi: {
        type: 'webhook',
        url: 'http://127.0.0.1:1',
        insecureAllowHttp: false,
        insecureAllowPublicCas: false,
        calls: 'auto',
        timeoutMs: 10_000,
      },
      attestation: {
        insecureAllowExternalTrustAnchors: false,
        insecureSkipAmdRevocation: false,
        pccsUrls: [],
        collateralFile: null,
        collateralCache: { directory: '/etc/kms/certs/collateral', maxAgeSeconds: null, refreshSeconds: 21_600 },
        rootCa: {
          tdx: null,
          awsNitroEnclave: null,
          awsNitroTpm: null,
          gcpTpm: null,
          sevSnpMilan: null,
          sevSnpGenoa: null,
          sevSnpTurin: null,
        },
        amdKdsUrls: ['https://kdsintf.amd.com/vcek/v1'],
        sevSnpTcbRequirements: null,
        amdKdsUrl: 'https://kdsintf.amd.com/vcek/v1',
        certificateHosts: ['*.storage.googleapis.com'],
      },
      appraisal: STRICT_POLICY,
      evidence: { source: 'agent', address: null },
      evidenceQueue: { maxCallers: 64, maxCallersPerPeer: 32, waitMs: 120_000 },
      callerEvidenceMaxAgeSeconds: 600,
    });
  });

  it('joins other KMSs only with a pinned root and a name', () => {
    const onboard = { auto_bootstrap_domain: 'kms.example' };
    const core = { join: ['https://a.example'], expected_root: `02${'ab'.repeat(32)}`, onboard };
    expect(completedConfig({ core }, 'kms.toml').join).toEqual(['https://a.example']);
    invalid({ core: { ...core, join: ['http://a.example'] } }, 'must be an https URL');
    invalid({ core: { ...core, join: ['https://user:word@a.example'] } }, 'must have no user or password');
    invalid({ core: { ...core, expected_root: undefined } }, 'needs core.expected_root');
    invalid({ core: { ...core, onboard: {} } }, 'needs core.onboard.auto_bootstrap_domain');
    invalid({ core: { ...core, onboard: { ...onboard, enabled: false } } }, 'needs core.onboard.enabled');
    expect(completedConfig({ core: { ...core, persist: false } }, 'kms.toml').persist).toBe(false);
    invalid({ core: { persist: false } }, 'core.persist: needs core.join');
  });

  it('understands a file written for the existing KMS', () => {
    const config = completedConfig(
      {
        default: { workers: 8, ident: 'DStack KMS' },
        rpc: {
          address: '0.0.0.0',
          port: 12001,
          tls: { key: '/k/rpc.key', certs: '/k/rpc.crt', mutual: { ca_certs: '/k/tmp-ca.crt', mandatory: false } },
        },
        core: {
          cert_dir: '/k',
          subject_postfix: '.dstack',
          image: {
            verify: true,
            cache_dir: '/images',
            download_url: 'http://localhost:8000/{OS_IMAGE_HASH}.tar.gz',
            download_timeout: '2m',
          },
          auth_api: { type: 'webhook', insecure_allow_http: true, webhook: { url: 'http://auth:8000' } },
          onboard: { enabled: true, auto_bootstrap_domain: '', address: '0.0.0.0', port: 12001 },
          admin: { enabled: false },
          handover: 'off',
        },
      },
      'kms.toml',
    );
    expect(config).toMatchObject({
      rpc: { port: 12001 },
      certDir: '/k',
      authApi: { type: 'webhook', url: 'http://auth:8000', calls: 'auto' },
      image: {
        cacheDir: '/images',
        downloadUrl: 'http://localhost:8000/{OS_IMAGE_HASH}.tar.gz',
        downloadTimeoutSeconds: 120,
      },
    });
    expect(config.withoutEffect.map((text) => text.split(';')[0])).toEqual(['default', 'core.subject_postfix']);
  });

  it('reads times as files of the existing KMS have them', () => {
    const of = (timeout: unknown) => completedConfig({ core: { image: { download_timeout: timeout } } }, 'x').image;
    for (const [text, seconds] of [
      ['90s', 90],
      ['1m 30s', 90],
      ['2min', 120],
      ['1h', 3600],
      [45, 45],
    ] as const)
      expect(of(text).downloadTimeoutSeconds).toBe(seconds);
    for (const wrong of ['', '2', '2x', '0s', '2h', 0, -1, true])
      invalid({ core: { image: { download_timeout: wrong } } }, 'download_timeout');
    invalid({ core: { image: { download_url: 'https://images.example/image' } } }, 'with {OS_IMAGE_HASH} in it');
    invalid({ core: { image: { insecure_allow_any_acpi_tables: true } } }, 'insecure_allow_any_acpi_tables');
  });

  it('appraises as core.appraisal says, and never lets a revoked platform or a debug mode through', () => {
    const of = (appraisal: object) => completedConfig({ core: { appraisal } }, 'x').appraisal;
    const device = `0x${'AB'.repeat(32)}`;
    expect(
      of({
        accepted_tcb_statuses: 'any',
        tcb_grace_period: 86_400,
        accepted_advisory_ids: ['INTEL-SA-00615'],
        minimum_tcb_evaluation_number: 17,
        measurements: { device_id: [device] },
      }),
    ).toEqual({
      acceptedTcbStatuses: [
        'UpToDate',
        'SWHardeningNeeded',
        'ConfigurationNeeded',
        'ConfigurationAndSWHardeningNeeded',
        'OutOfDate',
        'OutOfDateConfigurationNeeded',
        'TDRelaunchAdvised',
        'TDRelaunchAdvisedConfigurationNeeded',
      ],
      tcbGraceSeconds: 86_400,
      acceptedAdvisoryIds: ['INTEL-SA-00615'],
      minimumTcbEvaluationNumber: 17,
      measurements: { ...STRICT_POLICY.measurements, deviceId: ['ab'.repeat(32)] },
      insecureAllowDebug: false,
    });
    invalid({ core: { appraisal: { accepted_tcb_statuses: ['Revoked'] } } }, 'accepted_tcb_statuses');
    invalid({ core: { appraisal: { accepted_tcb_statuses: ['uptodate'] } } }, 'accepted_tcb_statuses');
    invalid({ core: { appraisal: { insecure_allow_debug: true } } }, 'insecure_allow_debug');
    invalid({ core: { appraisal: { measurements: { mr_system: ['00'] } } } }, 'mr_system');
    invalid({ core: { appraisal: { tcb_grace_period: -1 } } }, 'tcb_grace_period');
  });

  it('bounds the queue before its evidence as core.evidence_queue says', () => {
    const of = (queue: object) => completedConfig({ core: { evidence_queue: queue } }, 'x').evidenceQueue;
    expect(of({ max_callers: 200, max_callers_per_peer: 100, max_wait: 5 })).toEqual({
      maxCallers: 200,
      maxCallersPerPeer: 100,
      waitMs: 5_000,
    });
    expect(of({ max_callers: 10 })).toEqual({ maxCallers: 10, maxCallersPerPeer: 10, waitMs: 120_000 });
    for (const [key, wrong] of [
      ['max_callers', 0],
      ['max_callers', 4_097],
      ['max_callers', 1.5],
      ['max_callers_per_peer', 65],
      ['max_callers_per_peer', 0],
      ['max_wait', 0],
      ['max_wait', 3_601],
      ['waitMs', 1],
    ] as const) {
      invalid({ core: { evidence_queue: { [key]: wrong } } }, key);
    }
  });

  it('keeps collateral as core.attestation says', () => {
    const of = (attestation: object) => completedConfig({ core: { attestation } }, 'x').attestation.collateralCache;
    expect(
      of({ collateral_cache_dir: '/var/cache/dstack', collateral_max_age: 86_400, collateral_refresh: 600 }),
    ).toEqual({ directory: '/var/cache/dstack', maxAgeSeconds: 86_400, refreshSeconds: 600 });
    invalid({ core: { attestation: { collateral_max_age: 60 } } }, 'collateral_max_age');
    invalid({ core: { attestation: { collateral_refresh: 0 } } }, 'collateral_refresh');
    invalid({ core: { attestation: { collateral_cache_dir: '' } } }, 'collateral_cache_dir');
  });

  it('knows SEV-SNP by roots and key service, GCP by its firmware', () => {
    const rootCa = { sev_snp_milan: '/m.pem', sev_snp_genoa: '/g.pem', sev_snp_turin: '/t.pem' };
    const attestation = {
      insecure_allow_external_trust_anchors: true,
      root_ca: rootCa,
      urls: { amd_kds: ' http://kds:8080/vcek/v1 ' },
    };
    const config = completedConfig({ core: { image: { gcp_pcr0: [`0x${'AB'.repeat(32)}`] }, attestation } }, 'x');
    expect(config.image.gcpFirmware).toEqual(['ab'.repeat(32)]);
    expect(config.attestation).toMatchObject({
      amdKdsUrl: 'http://kds:8080/vcek/v1',
      rootCa: { sevSnpMilan: '/m.pem', sevSnpGenoa: '/g.pem', sevSnpTurin: '/t.pem' },
    });
    expect(completedConfig({ core: { attestation: { urls: { amd_kds: '' } } } }, 'x').attestation.amdKdsUrl).toBe(
      'https://kdsintf.amd.com/vcek/v1',
    );
  });

  it('lets DSTACK_AGENT_ADDRESS name the guest agent', () => {
    expect(completedConfig({}, 'x', { DSTACK_AGENT_ADDRESS: 'unix:/a.sock' }).evidence).toEqual({
      source: 'agent',
      address: 'unix:/a.sock',
    });
  });

  it('has a socket for administrators in the key directory, and a port only with a credential', () => {
    const admin = (core: object, environment = {}) =>
      completedConfig({ core: { handover: 'off', admin: {}, ...core } }, 'x', environment).admin;
    expect(admin({ cert_dir: '/k' })).toEqual({ socket: '/k/admin.sock', tcp: null });
    expect(admin({ admin: { socket: '' } }).socket).toBeNull();
    const tcp = {
      address: '127.0.0.1',
      port: 8001,
      token: 'the first of the two tokens',
      tokenHash: null,
      tls: null,
      openBeforeKeys: true,
      htpasswdFile: null,
    };
    const environment = { DSTACK_KMS_ADMIN_TOKEN: ' the first of the two tokens\n', ADMIN_API_TOKEN: 'second' };
    expect(admin({ admin: { enabled: true } }, environment).tcp).toEqual(tcp);
    expect(
      admin({ admin: { enabled: true, auth_token: 'the token of the file itself' } }, environment).tcp?.token,
    ).toBe('the token of the file itself');
    expect(admin({ admin: { enabled: true, insecure_no_auth: true } }).tcp?.token).toBeNull();
  });

  it('refuses unknown keys, contradictions and what this release cannot do, by name', () => {
    invalid({ core: { enforce_self_authorisation: false } }, 'enforce_self_authorisation');
    invalid({ core: { attestation: { root_ca: { tdx: '/r.pem' } } } }, 'insecure_allow_external_trust_anchors');
    invalid({ core: { attestation: { root_ca: { intel: '/r.pem' } } } }, 'intel');
    invalid({ core: { admin: { enabled: true } } }, 'core.admin.enabled');
    invalid(
      { core: { attestation: { root_ca: { sev_snp_milan: '/r.pem' } } } },
      'insecure_allow_external_trust_anchors',
    );
    invalid({ core: { attestation: { urls: { amd_kds: 'ftp://kds' } } } }, 'core.attestation.urls.amd_kds');
    invalid({ core: { image: { gcp_pcr0: [] } } }, 'core.image.gcp_pcr0');
    invalid({ core: { image: { gcp_pcr0: ['00'] } } }, 'core.image.gcp_pcr0');
    invalid({ core: { aws_nitro_tpm_key_release: 'yes' } }, 'core.aws_nitro_tpm_key_release');
    invalid({ core: { auth_api: { type: 'file' } } }, 'core.auth_api.file.path');
    invalid({ core: { auth_api: { type: 'none' } } }, 'core.auth_api.type');
    invalid({ core: { auth_api: { file: { path: 'p', grace_period: 600 } } } }, 'Unrecognized key: "grace_period"');
    invalid({ core: { evidence: { source: 'development' } } }, 'core.evidence.seed_file');
    invalid({ rpc: { tls: { mutual: { mandatory: true } } } }, 'rpc.tls.mutual.mandatory');
    invalid({ rpc: { port: 65536 } }, 'rpc.port');
  });
});

it.each([
  [{ gcp_projects: ['my-project'] }, 'not its id or name'],
  [{ audit: { directory: '/log', insecure_no_disk: true } }, 'contradicts core.audit.directory'],
  [{ appraisal: { measurements: { device_id: [SHARED_ENCLAVE_DEVICE_ID] } } }, 'which every Nitro Enclave has'],
])('refuses %j', (core, reason) => {
  expect(() => completedConfig({ core }, 'kms.toml')).toThrow(reason);
});
