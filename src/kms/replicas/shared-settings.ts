import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import type { KmsConfig } from '../config/kms-config.ts';

type Table = 'image' | 'authApi' | 'attestation' | 'appraisal';
type KeysOf<T> = T extends unknown ? keyof T & string : never;
type Path = keyof KmsConfig | { [T in Table]: `${T}.${KeysOf<KmsConfig[T]>}` }[Table];

/** Every other setting is compared and shown to administrators, so a new one with a secret belongs here. */
const MAY_DIFFER: ReadonlySet<string> = new Set<Path>([
  // Listeners, names and folders of one machine.
  'rpc',
  'admin',
  'readOnly',
  'onboard',
  'metricsEnabled',
  'siteName',
  'reservedNames',
  'certDir',
  'keyringDir',
  'persist',
  'audit',
  'evidence',
  'evidenceQueue',
  // The first KMS has no pin and no source, and a fleet may hand its roots over from one replica only.
  'expectedRoots',
  'join',
  'joinTicketFile',
  'joinTokenFile',
  'insecureJoinUnbound',
  'handover',
  'publicHandover',
  // Copies, mirrors and providers of the same facts.
  'image.knownMeasurements',
  'image.cacheDir',
  'image.downloadUrl',
  'image.downloadTimeoutSeconds',
  'attestation.pccsUrls',
  'attestation.collateralFile',
  'attestation.collateralCache',
  'attestation.rootCa',
  'attestation.amdKdsUrl',
  'attestation.amdKdsUrls',
  'attestation.certificateHosts',
  'authApi.path',
  // Replicas get new CAs one after the other.
  'authApi.ca',
  'authApi.providerCas',
  'authApi.timeoutMs',
  'authApi.rpcUrls',
  'authApi.providerKeys',
  'authApi.quorum',
  'authApi.insecureAllowHttp',
  'authApi.insecureAllowPublicCas',
  'authApi.insecureAllowFewProviders',
  // These are no settings.
  'withoutEffect',
  'appraisal.insecureAllowDebug',
]);

/** The keys whose name in the file is not their own in snake case. */
const WRITTEN_AS: Readonly<Record<string, string>> = {
  nitroTpmKeyRelease: 'aws_nitro_tpm_key_release',
  callerEvidenceMaxAgeSeconds: 'caller_evidence_max_age',
  tcbGraceSeconds: 'tcb_grace_period',
  gcpFirmware: 'gcp_pcr0',
  insecureAnyAcpiTables: 'insecure_allow_any_acpi_tables',
  maxBlockAgeSeconds: 'max_block_age',
  sevSnpTcbRequirements: 'sev_snp_tcb_requirements_file',
};

/** The settings that must be equal on all replicas, by their names in kms.toml. An unset one is "". */
export function sharedSettings(config: KmsConfig): ReadonlyMap<string, string> {
  const settings: [name: string, text: string][] = [];
  // `path` is the table's place in `KmsConfig`, and `tableName` its name in kms.toml. Both end with a dot.
  const addTable = (table: object, path: string, tableName: string): void => {
    for (const [key, value] of Object.entries(table)) {
      if (MAY_DIFFER.has(path + key)) continue;
      // In kms.toml, the settings of a policy stand in a table that is named after its type.
      const subtable = path === 'authApi.' && key !== 'type' ? `${config.authApi.type}.` : '';
      const name = tableName + subtable + nameInFile(key);
      if (isJsonObject(value)) addTable(value, `${path}${key}.`, `${name}.`);
      else settings.push([name, canonicalText(value)]);
    }
  };
  addTable(comparableForm(config), '', 'core.');
  return new Map(settings.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Converts a key of `KmsConfig` to its name in kms.toml. */
function nameInFile(key: string): string {
  return WRITTEN_AS[key] ?? key.replace(/[A-Z]/g, '_$&').toLowerCase();
}

/** The configuration without secrets, and with one value for each setting of kms.toml. */
function comparableForm(config: KmsConfig): object {
  const { authApi, attestation, backup } = config;
  return {
    ...config,
    // Running replicas and stored backups have these two in their digests (spec/replicas.md section 1).
    gcpProjects: config.gcpProjects.length === 0 ? null : config.gcpProjects,
    gcpTdxKeyRelease: config.gcpProjects.length > 0,
    backup: backup ?? { threshold: null, holders: null },
    authApi: authApi.type === 'webhook' ? { ...authApi, url: withoutSecrets(authApi.url) } : authApi,
    attestation: { ...attestation, sevSnpTcbRequirements: canonicalText(attestation.sevSnpTcbRequirements) },
  };
}

/** Writes a value so that equal settings get equal text. In a list, order and repetition do not count. */
export function canonicalText(value: unknown): string {
  if (value instanceof Map) return canonicalText(Object.fromEntries(value));
  if (Array.isArray(value)) return `[${[...new Set(value.map(canonicalText))].sort().join(', ')}]`;
  if (!isJsonObject(value)) return String(value ?? '');
  const members = Object.entries(value).map(([key, member]) => `${key} = ${canonicalText(member)}`);
  return `{${members.sort().join(', ')}}`;
}

/**
 * Reduces the URL of a policy service to its origin and a short hash of its path. The path must be compared, since it
 * may choose the policy, but must not be shown, since it may hold an access key.
 */
function withoutSecrets(url: string): string {
  const { origin, pathname } = new URL(url);
  const path = pathname.replace(/\/+$/, '');
  return path === '' ? origin : `${origin} (path ${hex(sha256(Buffer.from(path))).slice(0, 8)})`;
}
