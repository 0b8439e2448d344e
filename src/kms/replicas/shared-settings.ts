import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import type { KmsConfig } from '../config/kms-config.js';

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
  'authApi.timeoutMs',
  'authApi.rpcUrls',
  'authApi.providerKeys',
  'authApi.quorum',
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
  gracePeriodSeconds: 'grace_period',
  maxBlockAgeSeconds: 'max_block_age',
  sevSnpTcbRequirements: 'sev_snp_tcb_requirements_file',
};

/** The settings that must be equal on all replicas, by their names in kms.toml. An unset one is "". */
export function sharedSettings(config: KmsConfig): ReadonlyMap<string, string> {
  const { authApi, attestation, backup, profile } = config;
  const settings: [string, string][] = [];
  const add = (table: object, path: string, prefix: string): void => {
    for (const [key, value] of Object.entries(table)) {
      if (MAY_DIFFER.has(path + key)) continue;
      const source = path === 'authApi.' && key !== 'type' ? `${authApi.type}.` : '';
      const name = prefix + source + (WRITTEN_AS[key] ?? key.replace(/[A-Z]/g, '_$&').toLowerCase());
      if (isJsonObject(value)) add(value, `${path}${key}.`, `${name}.`);
      else settings.push([name, canonicalText(value)]);
    }
  };
  const strictness = profile.isStrict ? 'strict' : '';
  const comparable = {
    ...config,
    profile: profile.edition === undefined ? strictness : `strict-${profile.edition}`,
    backup: backup ?? { threshold: null, holders: null },
    authApi: authApi.type === 'webhook' ? { ...authApi, url: withoutSecrets(authApi.url) } : authApi,
    attestation: { ...attestation, sevSnpTcbRequirements: canonicalText(attestation.sevSnpTcbRequirements) },
  };
  add(comparable, '', 'core.');
  return new Map(settings.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Every list among the settings is a set, so order and repetition do not count. */
export function canonicalText(value: unknown): string {
  if (value instanceof Map) return canonicalText(Object.fromEntries(value));
  if (Array.isArray(value)) return `[${[...new Set(value.map(canonicalText))].sort().join(', ')}]`;
  if (!isJsonObject(value)) return String(value ?? '');
  const members = Object.entries(value).map(([key, member]) => `${key} = ${canonicalText(member)}`);
  return `{${members.sort().join(', ')}}`;
}

/** A path may choose the policy, and may also hold an access key. */
function withoutSecrets(url: string): string {
  const { origin, pathname } = new URL(url);
  const path = pathname.replace(/\/+$/, '');
  return path === '' ? origin : `${origin} (path ${hex(sha256(Buffer.from(path))).slice(0, 8)})`;
}
