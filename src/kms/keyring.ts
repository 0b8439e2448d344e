import { keccak_256 } from '@noble/hashes/sha3.js';
import { hex } from '../encoding/hex.js';
import { PolicyError } from '../errors/policy-error.js';
import {
  type AppAuthorizer,
  type Authorization,
  type CurrentEpochs,
  type CurrentRoot,
  forwardingTo,
} from './app-authorizer.js';
import { AppKeyDeriver } from './derive-app-keys.js';
import type { RootEpoch } from './root-keys.js';

/** Root keys of which only the public halves matter. */
export interface PublicRoots {
  readonly rootCaKey: Pick<RootEpoch['rootCaKey'], 'spki'>;
  readonly k256: Pick<RootEpoch['k256'], 'publicKey'>;
}

const UNKNOWN =
  'the root keys were rotated, and the policy does not say which are current: only auth services since dstack 0.6.4 do, and a policy file with rootEpochs';

export interface HeldEpoch extends RootEpoch {
  readonly deriver: AppKeyDeriver;
}

/** The root keys of a KMS by epoch: 0 are the first, and each rotation adds one (spec/epochs.md section 1). */
export class Keyring {
  /** The one whose keys are released unless a machine asks for earlier ones. */
  readonly current: HeldEpoch;
  readonly currentEpoch: number;
  readonly #epochs: readonly HeldEpoch[];
  readonly #currentHash: string;

  /** @param epochs from epoch 0 on, without a gap. @throws PolicyError EPOCH_NOT_HELD */
  constructor(epochs: readonly RootEpoch[], currentEpoch: number) {
    this.#epochs = epochs.map((keys) => ({ ...keys, deriver: new AppKeyDeriver(keys) }));
    this.currentEpoch = currentEpoch;
    this.current = this.at(currentEpoch);
    this.#currentHash = rootEpochHash(epochs.slice(0, currentEpoch + 1));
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

  /** True when later keys have become the current ones, and this KMS has them. */
  isOutdated(wanted: CurrentRoot | undefined): boolean {
    return wanted !== undefined && wanted.rootEpoch > this.currentEpoch && wanted.rootEpoch < this.#epochs.length;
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
    if (rootEpoch !== this.currentEpoch)
      throw notHeld(`root epoch ${rootEpoch} is current now, and this KMS was started for ${this.currentEpoch}`);
    if (hash !== this.#currentHash) throw notHeld(`the root keys up to epoch ${rootEpoch} are not the registered ones`);
  }
}

/** The hash that the registry of root keys has for the last of these epochs, hex (spec/epochs.md section 4). */
export function rootEpochHash(epochs: readonly PublicRoots[]): string {
  const chained = epochs.reduce<Uint8Array>(
    (before, { rootCaKey, k256 }) =>
      keccak_256(Buffer.concat([before, keccak_256(rootCaKey.spki), keccak_256(k256.publicKey)])),
    new Uint8Array(32),
  );
  return hex(chained);
}

/**
 * The epoch that a KMS with roots up to `newest` serves.
 * @throws PolicyError BACKEND_…, EPOCH_NOT_HELD
 */
export async function currentRootEpoch(authorizer: AppAuthorizer, newest: number): Promise<number> {
  // Starts without its policy service, as long as there is no choice.
  if (newest === 0) return 0;
  const { rootEpoch } = await authorizer.info();
  if (rootEpoch === null) throw notHeld(UNKNOWN);
  return rootEpoch;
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

/**
 * The same policy, which allows nothing while it wants other keys than those of `keyring`.
 * @param outdated called when those have become the current ones that follow in the keyring
 */
export function onlyCurrentKeys(authorizer: AppAuthorizer, keyring: Keyring, outdated: () => void): AppAuthorizer {
  const check = (wanted: CurrentRoot | undefined): CurrentRoot | undefined => {
    if (keyring.isOutdated(wanted)) outdated();
    keyring.assertCurrent(wanted);
    return wanted;
  };
  const checked = async (answer: Promise<Authorization>): Promise<Authorization> => {
    const authorization = await answer;
    check(authorization.epochs);
    return authorization;
  };
  return {
    ...forwardingTo(authorizer),
    authorizeApp: (...question) => checked(authorizer.authorizeApp(...question)),
    authorizeKms: (...question) => checked(authorizer.authorizeKms(...question)),
    currentRoot: async () => check(await authorizer.currentRoot?.()),
  };
}

function notHeld(message: string): PolicyError {
  return new PolicyError('EPOCH_NOT_HELD', message);
}
