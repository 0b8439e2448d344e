import { gpuPolicyHash, initScriptHashes } from '../../attestation/launch/compose-digests.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { JsonFields } from '../../lib/encoding/json-fields.js';
import { readJson, reportRepeats } from '../../lib/encoding/json.js';
import { decodeExactText } from '../../lib/encoding/text.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { readOrThrow } from '../../lib/errors/format-error.js';

/** Names of key providers in compose files → in measurements. */
const PROVIDERS: Readonly<Record<string, string>> = { none: 'none', kms: 'kms', local: 'local-sgx', tpm: 'tpm' };

/** What a compose file adds to the measurements of its machine (spec/guest-agent.md section 3.2). */
export interface MeasuredCompose {
  /** SHA-256 of the file. */
  readonly hash: Uint8Array;
  /** SHA-256 of each. */
  readonly initScripts: readonly Uint8Array[];
  /** Name as in the `key-provider` event. */
  readonly keyProvider: string;
  /** The key provider it insists on; empty for any. */
  readonly keyProviderId: Uint8Array;
  /** Each start of the machine then measures something random. */
  readonly hasInstanceId: boolean;
  /** SHA-256 of `requirements.gpu_policy`, or of `{}`. */
  readonly gpuPolicyHash: Uint8Array;
  /** False if that policy turns the attestation of GPUs off. */
  readonly attestsGpus: boolean;
  readonly storage: string;
  readonly manifestVersion: number;
  readonly eventVersion: 1 | 2;
}

/** @throws CommandError USAGE naming the key */
export function readCompose(file: Uint8Array): MeasuredCompose {
  const usage = (detail: string): Error => new CommandError('USAGE', detail);
  const document = readOrThrow(
    () =>
      readJson(
        decodeExactText(file),
        reportRepeats(() => {}),
      ),
    (reason) => usage(`compose file ${reason}`),
  );
  const fields = new JsonFields(document, 'compose file', usage);
  const version = fields.value('event_log_version') ?? 1;
  if (version !== 1 && version !== 2) throw fields.refusal('event_log_version', 'is neither 1 nor 2');
  const requirements = fields.optionalObject('requirements');
  return {
    hash: sha256(file),
    initScripts: initScriptHashes(fields),
    keyProvider: keyProvider(fields),
    keyProviderId: fields.has('key_provider_id') ? fields.hex('key_provider_id', null) : new Uint8Array(),
    hasInstanceId: !fields.boolean('no_instance_id', false),
    gpuPolicyHash: gpuPolicyHash(fields),
    attestsGpus: requirements?.optionalObject('gpu_policy')?.boolean('attest_gpu', true) ?? true,
    storage: fields.optionalString('storage_fs') ?? 'zfs',
    manifestVersion: Number(fields.value('manifest_version')),
    eventVersion: version,
  };
}

function keyProvider(fields: JsonFields): string {
  const older = fields.boolean('kms_enabled', false)
    ? 'kms'
    : fields.boolean('local_key_provider_enabled', false)
      ? 'local'
      : 'none';
  const name = fields.optionalString('key_provider') ?? older;
  const measured = Object.hasOwn(PROVIDERS, name) ? PROVIDERS[name] : undefined;
  if (measured === undefined) throw fields.refusal('key_provider', 'is none of none, kms, local, tpm');
  return measured;
}
