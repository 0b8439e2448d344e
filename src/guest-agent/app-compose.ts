import { providerOfCompose } from '../attestation/key-providers.ts';
import { eventLogVersion } from '../attestation/launch/compose-digests.ts';
import { allowedEntries, checkRules } from '../lib/crypto/sealed-env/allowed-envs.ts';
import { sha256 } from '../lib/crypto/sha256.ts';
import { MAX_COMPOSE_BYTES } from '../lib/encoding/compose-limits.ts';
import type { JsonFields } from '../lib/encoding/json-fields.ts';
import { decodeExactText } from '../lib/encoding/text.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { FormatError, readOrThrow, tryRead } from '../lib/errors/format-error.ts';
import { parseJsonDocument } from '../client/json-document.ts';

export { MAX_COMPOSE_BYTES };

/** The fields of `app-compose.json` that the agent uses; all others matter only for the hash. */
export interface AppCompose {
  readonly name: string;
  /** False hides measurements and VM configuration from the public. */
  readonly publicTcbinfo: boolean;
  /** True shows the logs of all containers to the public. */
  readonly publicLogs: boolean;
  /** True shows figures of the machine to the public. */
  readonly publicSysinfo: boolean;
  readonly keyProvider: string;
  /**
   * Pin of the key provider: SubjectPublicKeyInfo of the KMS root, enclave measurement of a local provider; empty for
   * none.
   */
  readonly keyProviderId: Uint8Array;
  /** Names that a sealed environment may set, each with or without a rule for its value. */
  readonly allowedEnvs: readonly string[];
  readonly eventLogVersion: 1 | 2;
  /** How to tell whether the application is healthy: its containers, or a file it writes. null: not watched. */
  readonly healthCheck: { readonly statusFile: string | null; readonly runner: string } | null;
  /** The exact text of the file, published in `tcb_info`. */
  readonly text: string;
  /** SHA-256 of the exact bytes, as measured by the boot flow. */
  readonly hash: Uint8Array;
}

/** Of an enclave without a compose file: its keys come from a KMS. */
export const ENCLAVE_COMPOSE: AppCompose = {
  name: '',
  publicTcbinfo: true,
  publicLogs: false,
  publicSysinfo: false,
  keyProvider: 'kms',
  keyProviderId: new Uint8Array(),
  allowedEnvs: [],
  eventLogVersion: 1,
  healthCheck: null,
  text: '',
  hash: sha256(new Uint8Array()),
};

/**
 * Reads `app-compose.json` (notes/guest-agent.md section 3.2).
 * @throws ConfigError CONFIG_MALFORMED (size, UTF-8, JSON) or CONFIG_INVALID naming the key
 */
export function parseAppCompose(
  bytes: Uint8Array,
  onMistake?: (mistake: string) => void,
  path = 'app-compose.json',
): AppCompose {
  if (bytes.length > MAX_COMPOSE_BYTES)
    throw new ConfigError('CONFIG_MALFORMED', `app compose: larger than ${MAX_COMPOSE_BYTES} bytes`);
  const text = readOrThrow(
    () => decodeExactText(bytes),
    (reason) => new ConfigError('CONFIG_MALFORMED', `${path} ${reason}`),
  );
  const file = parseJsonDocument(text, 'app compose', onMistake);
  const manifestVersion = readManifestVersion(file);
  file.string('runner');
  return {
    name: file.string('name'),
    publicTcbinfo: file.boolean('public_tcbinfo', true),
    publicLogs: file.boolean('public_logs', false),
    publicSysinfo: file.boolean('public_sysinfo', false),
    keyProvider: providerOfCompose(file),
    keyProviderId: file.has('key_provider_id') ? file.hex('key_provider_id', null) : new Uint8Array(),
    allowedEnvs: allowedEnvs(file, onMistake),
    eventLogVersion: eventLogVersion(file),
    healthCheck: manifestVersion >= 3 ? healthCheck(file) : null,
    text,
    hash: sha256(bytes),
  };
}

/** Numbers from 3 on are rejected on purpose: newer manifests write the version as a string. */
function readManifestVersion(file: JsonFields): number {
  const version = file.value('manifest_version');
  const text = typeof version === 'string' ? version.trim() : '';
  if (version !== 1 && version !== 2 && !/^[1-9][0-9]{0,9}$/.test(text))
    throw file.refusal('manifest_version', 'must be 1, 2, or decimal text');
  if (Number(text) > 3) throw file.refusal('manifest_version', 'is newer than 3, the newest known');
  return Number(version);
}

/** A rule that is not understood refuses sealed environments, and does not cost the application its keys. */
function allowedEnvs(file: JsonFields, onMistake?: (mistake: string) => void): readonly string[] {
  const entries = allowedEntries(file.value('allowed_envs'));
  const problem = onMistake && tryRead(() => checkRules(entries));
  if (problem instanceof FormatError) onMistake?.(`app compose: allowed_envs ${problem.message}`);
  return entries;
}

/** `requirements` have a meaning from version 3 of the manifest on (notes/guest-agent.md section 3.2). */
function healthCheck(file: JsonFields): AppCompose['healthCheck'] {
  const requirements = file.optionalObject('requirements');
  if (requirements?.boolean('health_check', false) !== true) return null;
  const statusFile = requirements.optionalString('health_status_file') ?? '';
  return { statusFile: statusFile === '' ? null : statusFile, runner: file.string('runner') };
}
