import { measuredName, providerOfCompose } from '../../attestation/key-providers.ts';
import { eventLogVersion, gpuPolicyHash, initScriptHashes } from '../../attestation/launch/compose-digests.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { readJson, reportRepeats } from '../../lib/encoding/json.ts';
import { decodeExactText } from '../../lib/encoding/text.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readNamed } from '../run-command.ts';

/** These values of a compose file enter its machine's measurements (notes/guest-agent.md section 3.2). */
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
  /** On SEV-SNP, the VMM then turns Secure TSC on, from upstream dstack 0.6.7 on. */
  readonly wantsSecureTime: boolean;
  readonly storage: string;
  readonly manifestVersion: number;
  readonly eventVersion: 1 | 2;
}

/** @throws CommandError USAGE naming the key */
export function readCompose(file: Uint8Array): MeasuredCompose {
  const usage = (detail: string): Error => new CommandError('USAGE', detail);
  const ignoreRepeats = reportRepeats(() => {});
  const document = readNamed('compose file', () => readJson(decodeExactText(file), ignoreRepeats));
  const fields = new JsonFields(document, 'compose file', usage);
  const requirements = fields.optionalObject('requirements');
  return {
    hash: sha256(file),
    initScripts: initScriptHashes(fields),
    keyProvider: measuredName(providerOfCompose(fields)),
    keyProviderId: fields.has('key_provider_id') ? fields.hex('key_provider_id', null) : new Uint8Array(),
    hasInstanceId: !fields.boolean('no_instance_id', false),
    gpuPolicyHash: gpuPolicyHash(fields),
    attestsGpus: requirements?.optionalObject('gpu_policy')?.boolean('attest_gpu', true) ?? true,
    wantsSecureTime: fields.boolean('secure_time', true),
    storage: fields.optionalString('storage_fs') ?? 'zfs',
    manifestVersion: Number(fields.value('manifest_version')),
    eventVersion: eventLogVersion(fields),
  };
}
