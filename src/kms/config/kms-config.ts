import { resolve } from 'node:path';
import { z } from 'zod';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { appraisalPolicyOf, appraisalTable } from './appraisal-config.ts';
import { trustOf } from '../../verifier/config/attestation-config.ts';
import { type AdminConfig, adminOf, adminProblem, adminTable, certDirKey, hasTokenHandover } from './admin-config.ts';
import { auditOf, auditTable } from './audit-config.ts';
import { authApiOf, authApiTable } from './auth-api-config.ts';
import { backupTable } from './backup-config.ts';
import { type ConfigDocument, readConfigFiles } from '../../lib/config/config-files.ts';
import { evidenceQueueTable, quoteLimitsOf } from '../../daemon/config/evidence-queue-config.ts';
import { imageOf, imageTable } from '../../verifier/config/image-config.ts';
import { kmsEvidenceOf, kmsEvidenceTable } from './kms-evidence-config.ts';
import { type HandoverMode, unsafeSettings } from './unsafe-settings.ts';
import { type FoldedListeners, foldListeners } from './kms-listeners.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { onboardOf, onboardTable } from './onboard-config.ts';
import { gcpProjectList } from './platform-values.ts';
import { kmsAttestationTable, snpProblems } from './sev-snp-rules.ts';
import { rpcOf, rpcTable, tlsFileProblems } from './rpc-config.ts';
import { ignored } from '../../lib/config/unsupported.ts';
import { camelCased, textValue, pathOrBlank, pathValue } from '../../lib/config/values.ts';
import { isChainHash, readExpectedRoot } from './expected-root.ts';
import { kmsIdentityTable } from '../../daemon/config/identity-config.ts';
import { readOnlyOf, readOnlyTable } from './read-only-config.ts';

/** The checked configuration of the KMS; the names of durations end in their unit. */
export type KmsConfig = ReturnType<typeof configOf>;

const expectedRoot = textValue(readExpectedRoot).refine(
  (pin) => isChainHash(pin) || /^0[23]/.test(pin),
  'must be a compressed secp256k1 public key, or a chain hash',
);

const kmsUrl = z
  .url({ protocol: /^https$/, error: 'must be an https URL' })
  .refine((url) => !URL.canParse(url) || new URL(url).username + new URL(url).password === '', {
    error: 'must have no user or password',
  });

const core = z.strictObject({
  /** The key directory. Only one process may use it, unless it is read-only. */
  cert_dir: certDirKey,
  /**
   * A separate directory for the root keys, `rpc.key` and the audit log, which are otherwise in `cert_dir`. Then only this one
   * must persist. You cannot add it to a KMS that has keys.
   */
  keyring_dir: pathValue.nullable().default(null),
  /** With `false`, the keys stay in memory, and the KMS joins a replica at every start. That needs `join`. */
  persist: z.boolean().default(true),
  /**
   * The pin: `k256_pubkey` or `chain_hash` of any root epoch, or a list of those. The hash covers the CA key too. The
   * KMS never uses another root.
   * @default any
   */
  expected_root: z
    .preprocess(
      (value) => (typeof value === 'string' ? [value] : value),
      z.array(expectedRoot).min(1).max(8).nullable(),
    )
    .default(null),
  /**
   * URLs of the [replicas](docs/reference/kms-by-hand.md#6-add-a-replica) to get the keys from, which are tried in
   * order. Needs `expected_root` and `onboard.auto_bootstrap_domain`.
   */
  join: z.array(kmsUrl).max(16).default([]),
  /** A file with the [launch ticket](docs/guides/policy.md#launch-tickets) that those replicas ask for. */
  join_ticket_file: pathOrBlank.default(''),
  /**
   * A file with their admin token. `join` must then name their admin ports, and is no longer the default of
   * `audit.peers`.
   */
  join_token_file: pathOrBlank.default(''),
  /**
   * Show that token and that ticket to a KMS which cannot prove the session, as that of upstream dstack cannot. Whoever
   * has its TLS key can then get them.
   */
  insecure_join_unbound: z.boolean().default(false),
  /**
   * When a KMS that the policy lists can get the root keys. With `window`, an administrator must first run
   * `dstack kms handover`, so real hardware needs an admin port with a credential. `off` means never. With
   * `insecure-always`, whoever can edit the policy can have the root keys at any time.
   * @default `window`; `off` if no port may hand them over
   */
  handover: z.enum(['window', 'insecure-always', 'off']).optional(),
  subject_postfix: ignored,
  /** A name that Onboard shows. */
  site_name: z.string().default(''),
  /**
   * More host names and IP addresses that no application gets a certificate for. The hosts of `join` and
   * `audit.peers` are reserved anyway.
   */
  reserved_names: z.array(z.string().min(1).max(253)).max(64).default([]),
  /** Serve applications although the policy does not allow this KMS. A backup still needs the policy's consent. */
  insecure_skip_self_authorization: z.boolean().default(false),
  /** Only `true` is accepted, which always holds without `insecure_skip_self_authorization`. */
  enforce_self_authorization: z
    .boolean()
    .refine((value) => value, 'cannot be false: remove it, or write core.insecure_skip_self_authorization = true')
    .optional(),
  /** Embed the KMS's evidence in its server certificate. `false` needs simulated roots. */
  attest_rpc_cert: z.boolean().default(true),
  /** Release keys to SEV-SNP machines. */
  sev_snp_key_release: z.boolean().default(false),
  // Upstream dstack 0.6 defaults to false. Here that would cut off the enclaves of existing deployments.
  /** Release keys to Nitro Enclaves. */
  nitro_enclave_key_release: z.boolean().default(true),
  /** Release keys to EC2 instances with a NitroTPM. */
  aws_nitro_tpm_key_release: z.boolean().default(false),
  /**
   * The numbers of the Google Cloud projects whose machines get keys, such as `["123456789012"]`. Google and whoever
   * controls such a project [can get those keys](docs/guides/gcp.md#what-stays-open). It holds under every kind of policy.
   */
  gcp_projects: gcpProjectList.default([]),
  attestation: kmsAttestationTable.prefault({}),
  appraisal: appraisalTable.prefault({}),
  image: imageTable.prefault({}),
  metrics: z
    .strictObject({
      /** Serve `/metrics`. */
      enabled: z.boolean().default(true),
    })
    .prefault({}),
  admin: adminTable.prefault({}),
  read_only: readOnlyTable.prefault({}),
  audit: auditTable(kmsUrl).prefault({}),
  /** Turns [backups](docs/guides/backup.md) on. */
  backup: backupTable.optional(),
  auth_api: authApiTable.prefault({}),
  onboard: onboardTable.prefault({}),
  evidence: kmsEvidenceTable.prefault({}),
  evidence_queue: evidenceQueueTable.prefault({}),
  identity: kmsIdentityTable.prefault({}),
  /** Demand [session binding](docs/reference/kms-configuration.md#session-binding) of every client. */
  require_session_binding: z.boolean().default(false),
  /**
   * Release keys for evidence that an application can order, without a proof that the caller has that application's
   * keys. Whoever gets an application to attest bytes of their choice then gets its keys.
   */
  insecure_keys_without_proof: z.boolean().default(false),
  /** After this many seconds, the KMS verifies an open connection again, and its own machine too. */
  caller_evidence_max_age: z.number().int().min(1).max(86_400).default(600),
  // Names from an earlier generation of the KMS.
  pccs_url: ignored,
  admin_token_hash: ignored,
});

const schema = z
  .strictObject({
    // Upstream's KMS never applied this table either (notes/kms.md section 2).
    default: ignored,
    limits: ignored,
    rpc: rpcTable.prefault({}),
    core: core.prefault({}),
  })
  .superRefine((value, context) => {
    for (const message of tlsFileProblems(value.rpc, value.core.cert_dir))
      context.addIssue({ code: 'custom', message });
    for (const message of joinProblems(value.core))
      context.addIssue({ code: 'custom', path: ['core', 'join'], message });
    for (const [key, message] of snpProblems(value.core))
      context.addIssue({ code: 'custom', path: ['core', ...key.split('.')], message });
    if (!value.core.persist && value.core.join.length === 0)
      context.addIssue({
        code: 'custom',
        path: ['core', 'persist'],
        message: 'needs core.join: keys that no other KMS has would be lost when this process ends',
      });
  });

/**
 * With `publicHandover` false, root keys are handed over on the admin port only.
 * @throws ConfigError CONFIG_INVALID
 */
function handoverOf(
  { handover, onboard }: z.infer<typeof core>,
  admin: AdminConfig,
  hasListeners: boolean,
  source: string,
): { readonly handover: HandoverMode; readonly publicHandover: boolean } {
  const { public_key_handover: isPublic } = onboard;
  const byToken = hasTokenHandover(admin);
  if (handover === 'off' ? isPublic === true : handover !== undefined && isPublic === false && !byToken)
    throw new ConfigError(
      'CONFIG_INVALID',
      `${source}: core.handover: contradicts core.onboard.public_key_handover = ${isPublic}; keep one`,
    );
  // The versions of upstream dstack that have `[listeners]` hand over root keys on the admin port by default.
  const publicHandover = isPublic ?? !(hasListeners && byToken);
  return { publicHandover, handover: handover ?? (publicHandover || byToken ? 'window' : 'off') };
}

/** With a file of collateral, nothing is fetched, so there is nothing to keep. */
function withCacheBesideKeys({ attestation, keyring_dir: keyringDir, cert_dir: certDir }: z.infer<typeof core>) {
  const usual = attestation.collateral_file === null ? resolve(keyringDir ?? certDir, 'collateral') : null;
  return { ...attestation, collateral_cache_dir: attestation.collateral_cache_dir ?? usual };
}

function joinProblems({ join, expected_root: root, onboard }: z.infer<typeof core>): string[] {
  if (join.length === 0) return [];
  const problems = [
    [root === null, 'needs core.expected_root: a genuine KMS may have the keys of another root'],
    [onboard.auto_bootstrap_domain === '', 'needs core.onboard.auto_bootstrap_domain, the name of this KMS'],
    [!onboard.enabled, 'needs core.onboard.enabled = true'],
  ] as const;
  return problems.flatMap(([applies, text]) => (applies ? [text] : []));
}

/**
 * Read in this order; later files win key by key (notes/kms.md section 2). The file of `--config` takes the place of
 * those in the working directory.
 */
export const DEFAULT_FILES = ['/etc/kms/kms.toml', '/etc/kms/kms.json', './kms.toml', './kms.json'] as const;

/** The smallest useful configuration, next to a guest agent. */
export const SMALLEST_KMS_CONFIG = `[core]
cert_dir = "/var/lib/kms/keys"
admin.auth_token_hash = "<SHA-256 of the admin token>"
auth_api.webhook = { url = "https://policy.example:8443", ca = """<its CA in PEM>""" }
`;

/**
 * Reads the default files that exist, then `file`. Fails without any: an unconfigured KMS would serve whoever comes
 * first.
 * @throws ConfigError CONFIG_MISSING, CONFIG_UNREADABLE, CONFIG_MALFORMED
 */
export function readKmsConfig(file: string | null): ConfigDocument {
  const document = readConfigFiles(file, DEFAULT_FILES);
  if (document.files.length > 0) return document;
  const remedy = `give a file with --config, or write one of ${DEFAULT_FILES.join(', ')}`;
  throw new ConfigError(
    'CONFIG_MISSING',
    `the KMS has no configuration: ${remedy}. The least that is useful:\n\n${SMALLEST_KMS_CONFIG}\nThe reference in the manual has every key.`,
  );
}

/**
 * Checks a configuration value that was read from `source`.
 * @throws ConfigError CONFIG_INVALID naming every offending key
 */
export function parseKmsConfig(value: unknown, source: string, environment: Environment = {}): KmsConfig {
  const folded = foldListeners(value, source);
  const config = configOf(value, folded, source, environment);
  const problems = unsafeSettings(config);
  if (problems.length > 0)
    throw new ConfigError('CONFIG_INVALID', `${source}: ${folded.asWritten(problems.join('; '))}`);
  return config;
}

/** For a command that only reads some settings. It leaves out what `unsafeSettings` refuses of a KMS that would start. */
export function readKmsSettings(value: unknown, source: string, environment: Environment): KmsConfig {
  return configOf(value, foldListeners(value, source), source, environment);
}

type Environment = Readonly<Record<string, string | undefined>>;

function configOf(value: unknown, folded: FoldedListeners, source: string, environment: Environment) {
  const { rpc, core: raw } = parseConfig(schema, folded.value, source, folded.asWritten);
  const admin = adminOf(raw.admin, raw.cert_dir, environment);
  const problem = adminProblem(admin, raw.admin.insecure_no_auth);
  if (problem !== null) throw new ConfigError('CONFIG_INVALID', `${source}: ${folded.asWritten(problem)}`);
  const {
    insecure_skip_self_authorization: skipsSelfAuthorization,
    enforce_self_authorization: _enforce,
    expected_root: expectedRoots,
    join_ticket_file: joinTicketFile,
    join_token_file: joinTokenFile,
    aws_nitro_tpm_key_release: nitroTpmKeyRelease,
    metrics,
    read_only: readOnly,
    auth_api: authApi,
    evidence_queue: evidenceQueue,
    caller_evidence_max_age: callerEvidenceMaxAgeSeconds,
    subject_postfix: _postfix,
    pccs_url: _pccs,
    admin_token_hash: _hash,
    ...settings
  } = raw;
  return camelCased({
    ...settings,
    enforceSelfAuthorization: !skipsSelfAuthorization,
    rpc: rpcOf(rpc),
    onboard: onboardOf(raw.onboard),
    expectedRoots,
    joinTicketFile: joinTicketFile || null,
    joinTokenFile: joinTokenFile || null,
    ...handoverOf(raw, admin, valueAt(value, 'listeners') !== undefined, source),
    image: imageOf(raw.image),
    nitroTpmKeyRelease,
    metricsEnabled: metrics.enabled,
    admin,
    readOnly: readOnlyOf(readOnly, raw.cert_dir),
    // Admin listeners have no GetMeta.
    audit: auditOf(raw.audit, joinTokenFile === '' ? raw.join : []),
    backup: raw.backup ?? null,
    authApi: authApiOf(authApi),
    attestation: {
      ...trustOf(withCacheBesideKeys(raw)),
      insecureSkipAmdRevocation: raw.attestation.insecure_skip_amd_revocation,
    },
    appraisal: appraisalPolicyOf(raw.appraisal),
    evidence: kmsEvidenceOf(raw.evidence, environment['DSTACK_AGENT_ADDRESS'] ?? ''),
    evidenceQueue: quoteLimitsOf(evidenceQueue),
    callerEvidenceMaxAgeSeconds,
    withoutEffect: [...keysWithoutEffect(value), ...folded.withoutEffect],
  });
}

/** Keys in files of upstream's KMS that have no effect here, each with what holds instead. */
const WITHOUT_EFFECT: Readonly<Record<string, string>> = {
  default: 'the existing KMS does not read this table either',
  limits: 'the limits are fixed, and the manual lists them',
  'rpc.limits': 'the limits are fixed, and the manual lists them',
  'rpc.workers': 'threads are started as they are needed',
  'rpc.keep_alive': 'connections are closed when they are not used',
  'core.subject_postfix': 'names in certificates are those that were asked for',
  'core.pccs_url': 'core.attestation.urls.pccs is asked for collateral',
  'core.admin_token_hash': 'core.admin.auth_token_hash protects the admin port',
  'core.onboard.quote_enabled': 'Bootstrap always makes evidence',
};

/** One text for each key of a configuration that has no effect. */
function keysWithoutEffect(config: unknown): readonly string[] {
  return Object.entries(WITHOUT_EFFECT).flatMap(([key, notice]) =>
    valueAt(config, key) !== undefined ? [`${key}; ${notice}`] : [],
  );
}

/** For the generators of the manual, in scripts/tables/. */
export { schema as kmsSchema };
