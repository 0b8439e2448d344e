import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { type CurrentRoot, oldestRootOf } from '../authorization/app-authorizer.ts';
import type { StoredKeySet } from '../keys/key-store.ts';
import { hashesOf, Keyring, rootEpochHash } from '../keys/keyring.ts';
import { loadRoot } from '../keys/load-root-keys.ts';
import { storedRoot } from '../keys/stored-roots.ts';
import type { RootEpoch } from '../keys/root-keys.ts';
import { hasLeakMark } from '../keys/leak-mark.ts';
import type { ServedEpochs } from './served-epochs.ts';
import { loadRoots, type RootServices, type ServedRoots, serveRoots } from './served-roots.ts';

/**
 * A new CA certificate is served only if it lasts this many seconds longer. Once the stored one ends soon, every renewal
 * issues another, which would otherwise replace the served one each time.
 */
const WORTH_REPLACING = 365 * 86_400;

interface KeyringServices extends RootServices {
  readonly served: ServedEpochs;
  /** Told the response of the policy by which a later root is about to become current. */
  readonly onActivation?: (registry: CurrentRoot) => void;
}

/** The roots of a running KMS. Changes happen one at a time, and on the disk before anything is served with them. */
export class LiveKeyring {
  #stored: StoredKeySet;
  #served: ServedRoots;
  #isClosed = false;
  readonly #services: KeyringServices;
  readonly #serve: (next: ServedRoots) => Promise<void>;
  readonly #oneAtATime = oneAtATime();

  /** @param serve makes the listeners answer with changed roots */
  constructor(
    stored: StoredKeySet,
    served: ServedRoots,
    services: KeyringServices,
    serve: (next: ServedRoots) => Promise<void>,
  ) {
    this.#stored = stored;
    this.#served = served;
    this.#services = services;
    this.#serve = serve;
  }

  get keyring(): Keyring {
    return this.#served.keyring;
  }

  /**
   * Makes the root that the policy names the current one, if it is a later root and this KMS holds it. It refuses a
   * root that contradicts what this KMS has served.
   * @throws as `serveRoots`; ServiceError INVALID_ARGUMENT
   */
  activate(wanted: CurrentRoot): Promise<void> {
    return this.#changeInTurn(async () => {
      if (!this.keyring.isOutdated(wanted)) return;
      const { served } = this.#services;
      const refusal =
        served.rootRollback(this.keyring, wanted.rootEpoch) ?? served.rootConflict(this.keyring, wanted.rootEpoch);
      if (refusal !== null) throw invalidArgument(refusal);
      this.#services.onActivation?.(wanted);
      await this.#switchTo(wanted.rootEpoch, oldestRootOf(wanted));
      this.#services.log.warn({ epoch: wanted.rootEpoch }, `activated root epoch ${wanted.rootEpoch}`);
    });
  }

  /** Makes a retired root the current one again, after a rollback is on record. @throws as `serveRoots` */
  returnTo(epoch: number): Promise<void> {
    return this.#changeInTurn(async () => {
      if (epoch < this.keyring.currentEpoch) await this.#switchTo(epoch);
    });
  }

  /**
   * Stores the root of a later epoch than the current one, in place of any root that is held for that epoch. It refuses
   * if another root has been served under that number, or if a root made after a leak would give way to an ordinary
   * one.
   * @throws KeyStoreError, ServiceError INVALID_ARGUMENT
   */
  add(epoch: number, root: RootEpoch): Promise<void> {
    return this.#changeInTurn(async () => {
      const { store, served, log } = this.#services;
      const { epochs, currentEpoch } = this.keyring;
      if (epoch <= currentEpoch) throw invalidArgument(`root epoch ${epoch} has been activated and cannot be replaced`);
      const conflict = served.rootConflict(hashesOf([...epochs.slice(0, epoch), root]), epoch);
      if (conflict !== null) throw invalidArgument(conflict);
      if (this.keyring.followsLeak(epoch) && !hasLeakMark(root.k256.scalar))
        throw invalidArgument(
          `root epoch ${epoch} of this KMS was made after a leak, and the registered root was not, so the registered root may have leaked: register the root that this KMS holds`,
        );
      await store.addRoot(epoch, storedRoot(root));
      this.#stored = await store.load();
      const roots = [...epochs.slice(0, epoch), ...loadRoots(this.#stored).slice(epoch)];
      await this.#beginServing({ ...this.#served, keyring: new Keyring(roots, currentEpoch) });
      log.warn(
        { epoch, root: hex(root.k256.publicKey) },
        `stored root epoch ${epoch}; earlier backups do not have it, so if you keep backups, make a new backup once that root is registered`,
      );
    });
  }

  /**
   * Moves the newest root, which must be that of `epoch`, into the folder `replaced/`.
   * @throws KeyStoreError; ServiceError INVALID_ARGUMENT for a root that was served
   */
  discard(epoch: number): Promise<void> {
    return this.#changeInTurn(async () => {
      const { store, served, log } = this.#services;
      const { epochs, currentEpoch } = this.keyring;
      const wasServed = epoch <= served.highestRootEpoch && served.rootConflict(this.keyring, epoch) === null;
      if (epoch <= currentEpoch || wasServed)
        throw invalidArgument(
          `root epoch ${epoch} has been activated and cannot be discarded: rotate to a later epoch instead`,
        );
      await store.discardRoot(epoch);
      this.#stored = await store.load();
      await this.#beginServing({ ...this.#served, keyring: new Keyring(epochs.slice(0, epoch), currentEpoch) });
      log.warn(
        { epoch },
        `discarded root epoch ${epoch}; it is kept in replaced/ of the key directory, unless core.persist is false`,
      );
    });
  }

  /**
   * Searches the folder `replaced/` for the root of `epoch` that has this chain hash. Returns undefined if there is
   * none.
   * @throws KeyStoreError
   */
  async findSetAside(epoch: number, hash: string): Promise<RootEpoch | undefined> {
    const { store, log } = this.#services;
    // A root that was made after a leak is never exchanged for one from that folder, because the thief may have any
    // root that was set aside before the leak was known.
    if (this.keyring.followsLeak(epoch)) return undefined;
    const earlier = this.keyring.epochs.slice(0, epoch);
    for (const stored of await store.rootsSetAside(epoch)) {
      try {
        const root = loadRoot(stored, 'replaced/');
        if (rootEpochHash([...earlier, root]) === hash) return root;
      } catch (error) {
        log.warn(
          { epoch, error: messageChain(error) },
          'a discarded root in replaced/ of the key directory is damaged, and is skipped: the search for the registered root goes on without it',
        );
      }
    }
    return undefined;
  }

  /** Runs `task` while no root is added, discarded or activated. */
  whileUnchanged(task: (keyring: Keyring) => Promise<void>): Promise<void> {
    return this.#changeInTurn(() => task(this.keyring));
  }

  /**
   * Issues a new TLS certificate, and new CA certificates where those end soon. The new CA certificates are served only
   * if one of them lasts more than `WORTH_REPLACING` longer than the served one.
   * @throws as `serveRoots`
   */
  renew(): Promise<ServedRoots> {
    return this.#changeInTurn(async () => {
      const next = await serveRoots(this.#stored, this.keyring.currentEpoch, 'running', this.#services);
      const secondsGained = (ca: 'rootCa' | 'tmpCa'): number =>
        certificateEnd(next.keys[ca].certificatePem) - certificateEnd(this.#served.keys[ca].certificatePem);
      if (Math.max(secondsGained('rootCa'), secondsGained('tmpCa')) > WORTH_REPLACING) await this.#beginServing(next);
      else this.#served = { ...this.#served, rpcCert: next.rpcCert, links: next.links };
      return this.#served;
    });
  }

  /** Waits for a change in progress, and refuses later ones. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#oneAtATime(async () => undefined);
  }

  /** Runs `task` after all earlier changes, unless the keyring is closed by then. */
  #changeInTurn<T>(task: () => Promise<T>): Promise<T> {
    return this.#oneAtATime(() => (this.#isClosed ? Promise.reject(invalidArgument('the KMS is stopping')) : task()));
  }

  /**
   * Issues the certificates of the root of `epoch`, records it, and begins to serve it.
   * @param oldest the epoch of the oldest root that the policy still uses
   */
  async #switchTo(epoch: number, oldest?: number): Promise<void> {
    const { served, log } = this.#services;
    const next = await serveRoots(this.#stored, epoch, 'running', this.#services);
    // A failed write is only logged. Every release tries the write again, and is refused until the write succeeds.
    await served
      .rememberRoot(next.keyring, oldest)
      .catch((error: unknown) => log.error({ epoch }, messageChain(error)));
    await this.#beginServing(next);
  }

  /** Makes the listeners answer with these roots, and then makes them the ones that `keyring` returns. */
  async #beginServing(next: ServedRoots): Promise<void> {
    await this.#serve(next);
    this.#served = next;
  }
}
