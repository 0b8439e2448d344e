import type { CurrentRoot } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';

export interface EpochRow {
  readonly epoch: number;
  readonly state: 'retired' | 'current' | 'registered' | 'unregistered' | 'unknown';
  readonly caPubkey: Uint8Array;
  readonly k256Pubkey: Uint8Array;
  readonly chainHash: Uint8Array;
  /** Empty for a retired root, and where none is known. */
  readonly attestation: Uint8Array;
}

export interface EpochReport {
  readonly epochs: EpochRow[];
  readonly problems: string[];
}

/** undefined where the policy registers no roots, null where it gave no answer. */
type Registry = CurrentRoot | undefined | null;

/** Compares the held roots with the registered ones. */
export function epochReport(keyring: Keyring, registry: Registry, problems: readonly string[]): EpochReport {
  const mismatch = registry === null ? null : registryProblem(keyring, registry);
  return {
    epochs: keyring.epochs.map(({ rootCaKey, k256, attestation = new Uint8Array() }, epoch) => ({
      epoch,
      state: stateOf(epoch, keyring, registry),
      caPubkey: rootCaKey.spki,
      k256Pubkey: k256.publicKey,
      chainHash: Buffer.from(keyring.hashAt(epoch) ?? '', 'hex'),
      attestation: epoch < keyring.currentEpoch ? new Uint8Array() : attestation,
    })),
    problems: mismatch === null ? [...problems] : [mismatch, ...problems],
  };
}

/** What keeps a KMS from serving the newest registered root; null if nothing does. */
export function registryProblem(keyring: Keyring, registry: CurrentRoot | undefined): string | null {
  const missing = keyring.missing(registry);
  if (missing !== null)
    return `this KMS lacks the registered root of epoch ${missing.epoch}: run \`dstack kms epochs fetch <url of a replica that has it>\``;
  if ((registry?.rootEpoch ?? 0) < keyring.currentEpoch)
    return `the policy went back from root epoch ${keyring.currentEpoch}: undo that, or restart this KMS`;
  return registry === undefined || keyring.hashAt(registry.rootEpoch) === registry.rootEpochHash
    ? null
    : `the root keys up to epoch ${registry.rootEpoch} are not the registered ones`;
}

function stateOf(epoch: number, keyring: Keyring, registry: Registry): EpochRow['state'] {
  if (registry === null) return 'unknown';
  if (registry === undefined) return 'unregistered';
  const { rootEpoch, rootEpochHash, latestRootEpoch, latestRootEpochHash } = registry;
  if (epoch < rootEpoch) return 'retired';
  if (epoch === rootEpoch) return keyring.hashAt(epoch) === rootEpochHash ? 'current' : 'unregistered';
  if (latestRootEpoch === undefined) return 'unknown';
  return epoch <= latestRootEpoch && keyring.hashAt(latestRootEpoch) === latestRootEpochHash
    ? 'registered'
    : 'unregistered';
}
