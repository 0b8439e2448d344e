import { keccak_256 } from '@noble/hashes/sha3.js';
import { hex } from '../../lib/encoding/hex.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { AppAuthorizer, CurrentEpochs, CurrentRoot } from '../authorization/app-authorizer.ts';
import { AppKeyDeriver } from './derive-app-keys.ts';
import type { RootEpoch } from './root-keys.ts';
import { hasLeakMark } from './leak-mark.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';

/** Root keys of which only the public halves matter. */
export interface PublicRoots {
  readonly rootCaKey: Pick<RootEpoch['rootCaKey'], 'spki'>;
  readonly k256: Pick<RootEpoch['k256'], 'publicKey'>;
}

const UNKNOWN =
  'the root keys were rotated, and the policy does not say which are current: only auth services since upstream dstack 0.6.4 do, and a policy file with rootEpochs';

export interface MissingRoot {
  readonly epoch: number;
  /** Its chain hash, hex. */
  readonly hash: string;
}

export interface HeldEpoch extends RootEpoch {
  readonly deriver: AppKeyDeriver;
  /** True for a root that marks all earlier ones as leaked. */
  readonly followsLeak: boolean;
}

/** The root keys of a KMS by epoch: 0 are the first, and each rotation adds one (spec/key-release.md section 2). */
export class Keyring {
  /** The one whose keys are released unless a machine asks for earlier ones. */
  readonly current: HeldEpoch;
  readonly currentEpoch: number;
  readonly #epochs: readonly HeldEpoch[];
  readonly #hashes: readonly string[];

  /** @param epochs from epoch 0 on, without a gap. @throws PolicyError EPOCH_NOT_HELD */
  constructor(epochs: readonly RootEpoch[], currentEpoch: number) {
    this.#epochs = epochs.map((keys) => ({
      ...keys,
      deriver: new AppKeyDeriver(keys),
      followsLeak: hasLeakMark(keys.k256.scalar),
    }));
    this.currentEpoch = currentEpoch;
    this.current = this.at(currentEpoch);
    this.#hashes = chainHashes(epochs);
  }

  get epochs(): readonly RootEpoch[] {
    return this.#epochs;
  }

  /** @throws PolicyError EPOCH_NOT_HELD */
  at(epoch: number): HeldEpoch {
    const held = this.#epochs[epoch];
    if (held === undefined) throw notHeld(`root epoch ${epoch} is not held by this KMS`);
    return held;
  }

  /** The first root after the last leak up to `epoch`; 0 without a leak. By default of all held roots. */
  firstSafeEpoch(epoch = Infinity): number {
    return Math.max(
      0,
      this.#epochs.findLastIndex(({ followsLeak }, at) => followsLeak && at <= epoch),
    );
  }

  /** True if the root of this epoch is held, and was made after a leak. */
  followsLeak(epoch: number): boolean {
    return this.#epochs[epoch]?.followsLeak ?? false;
  }

  /** The epoch of a root CA, by its SubjectPublicKeyInfo; -1 for another key. */
  epochOf(spki: Uint8Array): number {
    return this.#epochs.findIndex(({ rootCaKey }) => equalBytes(rootCaKey.spki, spki));
  }

  /** True when later keys have become the current ones, and this KMS has them. */
  isOutdated(wanted: CurrentRoot | undefined): boolean {
    return (
      wanted !== undefined &&
      wanted.rootEpoch > this.currentEpoch &&
      wanted.rootEpochHash === this.hashAt(wanted.rootEpoch)
    );
  }

  /** The chain hash of the roots up to `epoch`, hex; undefined if it is not held. */
  hashAt(epoch: number): string | undefined {
    return this.#hashes[epoch];
  }

  /** The newest registered epoch if this KMS holds its root, else the current one. A later root that it holds is not trusted. */
  newestRegistered(registry: CurrentRoot | undefined): number {
    const { latestRootEpoch = 0, latestRootEpochHash = '' } = registry ?? {};
    return this.hashAt(latestRootEpoch) === latestRootEpochHash ? latestRootEpoch : this.currentEpoch;
  }

  /** The newest registered root, if it is later than the served one and this KMS does not have it. */
  missing(registry: CurrentRoot | undefined): MissingRoot | null {
    if (registry === undefined) return null;
    const { latestRootEpoch: epoch = registry.rootEpoch, latestRootEpochHash: hash = registry.rootEpochHash } =
      registry;
    return epoch > this.currentEpoch && this.hashAt(epoch) !== hash ? { epoch, hash } : null;
  }

  /**
   * Checks that the policy names the keys of this KMS. Others would be wrong: an application that encrypts its disk
   * with them loses it.
   * @param wanted missing where the policy knows no epochs
   * @throws PolicyError EPOCH_NOT_HELD
   */
  assertCurrent(wanted: CurrentRoot | undefined): void {
    if (wanted === undefined) {
      if (this.currentEpoch > 0) throw notHeld(UNKNOWN);
      return;
    }
    const { rootEpoch, rootEpochHash: hash } = wanted;
    if (rootEpoch >= this.#epochs.length)
      throw notHeld(`root epoch ${rootEpoch} is current, but the keyring holds only up to ${this.#epochs.length - 1}`);
    if (rootEpoch < this.currentEpoch)
      throw notHeld(`the policy went back from root epoch ${this.currentEpoch} to ${rootEpoch}`);
    if (hash !== this.hashAt(rootEpoch))
      throw notHeld(`the root keys up to epoch ${rootEpoch} are not the registered ones`);
    if (rootEpoch !== this.currentEpoch)
      throw notHeld(`root epoch ${rootEpoch} is current now, and this call was served under ${this.currentEpoch}`);
  }
}

/** The chain hashes of roots that are not in a keyring. */
export function hashesOf(roots: readonly PublicRoots[]): Pick<Keyring, 'hashAt'> {
  const hashes = chainHashes(roots);
  return { hashAt: (epoch) => hashes[epoch] };
}

/** The hash that the registry of root keys has for the last of these epochs, hex (spec/key-release.md section 2). */
export function rootEpochHash(epochs: readonly PublicRoots[]): string {
  return chainHashes(epochs).at(-1) ?? '00'.repeat(32);
}

function chainHashes(epochs: readonly PublicRoots[]): readonly string[] {
  let chained: Uint8Array = new Uint8Array(32);
  return epochs.map(({ rootCaKey, k256 }) => {
    chained = keccak_256(Buffer.concat([chained, keccak_256(rootCaKey.spki), keccak_256(k256.publicKey)]));
    return hex(chained);
  });
}

/**
 * The epoch that a KMS with these roots starts with. One that lacks the current root starts with an earlier one, which
 * releases nothing, so that it can fetch the rest. That is never its newest, which may have to be replaced.
 * @throws PolicyError BACKEND_…, EPOCH_NOT_HELD
 */
export async function currentRootEpoch(
  authorizer: Pick<AppAuthorizer, 'currentRoot'>,
  roots: readonly PublicRoots[],
): Promise<number> {
  // Starts without its policy service, as long as there is no choice.
  if (roots.length === 1) return 0;
  const wanted = await authorizer.currentRoot();
  if (wanted === undefined) throw notHeld(diagnosed(UNKNOWN, 'ROOT_NOT_CHOSEN'));
  const { rootEpoch, rootEpochHash: hash } = wanted;
  return chainHashes(roots)[rootEpoch] === hash ? rootEpoch : Math.max(0, Math.min(rootEpoch - 1, roots.length - 2));
}

/**
 * Checks the roots that another KMS gave against the registry: they are those up to the current epoch, or up to the newest.
 * @param registered missing where the policy knows no epochs
 * @throws PolicyError EPOCH_NOT_HELD
 */
export function assertRegistered(roots: readonly PublicRoots[], registered: CurrentEpochs | undefined): void {
  const newest = roots.length - 1;
  if (registered === undefined) {
    if (newest > 0) throw notHeld(UNKNOWN);
    return;
  }
  const { rootEpoch, rootEpochHash: hash, latestRootEpoch, latestRootEpochHash } = registered;
  const hasCurrent = newest >= rootEpoch && rootEpochHash(roots.slice(0, rootEpoch + 1)) === hash;
  const isLatest = newest === latestRootEpoch && rootEpochHash(roots) === latestRootEpochHash;
  if (hasCurrent && (isLatest || newest === rootEpoch)) return;
  throw notHeld(
    `the source has root keys up to epoch ${newest}, which are not the registered ones: epoch ${rootEpoch} is current, ${latestRootEpoch} the latest`,
  );
}

function notHeld(message: string): PolicyError {
  return new PolicyError('EPOCH_NOT_HELD', message);
}
