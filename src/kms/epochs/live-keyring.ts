import { oneAtATime } from '../../cache/one-at-a-time.js';
import { hex } from '../../encoding/hex.js';
import { invalidArgument } from '../../errors/service-error.js';
import type { CurrentRoot } from '../app-authorizer.js';
import type { StoredKeySet } from '../key-store.js';
import { Keyring } from '../keyring.js';
import { storedRoot } from '../onboard/generate-keys.js';
import type { RootEpoch } from '../root-keys.js';
import { loadRoots, type RootServices, type ServedRoots, serveRoots } from './served-roots.js';

/** The roots of a running KMS. Changes happen one at a time, and on the disk before anything is served with them. */
export class LiveKeyring {
  #stored: StoredKeySet;
  #served: ServedRoots;
  #isClosed = false;
  readonly #services: RootServices;
  readonly #serve: (next: ServedRoots) => Promise<void>;
  readonly #alone = oneAtATime();

  /** @param serve makes the listeners answer with changed roots */
  constructor(
    stored: StoredKeySet,
    served: ServedRoots,
    services: RootServices,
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

  /** Moves on to `wanted` if it is held. A running KMS never goes back to a retired root. @throws as `serveRoots` */
  activate(wanted: CurrentRoot): Promise<void> {
    return this.#change(async () => {
      if (!this.keyring.isOutdated(wanted)) return;
      await this.#publish(await serveRoots(this.#stored, wanted.rootEpoch, 'running', this.#services));
      this.#services.log.warn({ epoch: wanted.rootEpoch }, `activated root epoch ${wanted.rootEpoch}`);
    });
  }

  /** Stores the root of a later epoch than the current one. @throws KeyStoreError, ServiceError INVALID_ARGUMENT */
  add(epoch: number, root: RootEpoch): Promise<void> {
    return this.#change(async () => {
      const { store, log } = this.#services;
      const { epochs, currentEpoch } = this.keyring;
      if (epoch <= currentEpoch) throw invalidArgument(`root epoch ${epoch} has been activated and cannot be replaced`);
      await store.addRoot(epoch, storedRoot(root));
      this.#stored = await store.load();
      const roots = [...epochs.slice(0, epoch), ...loadRoots(this.#stored).slice(epoch)];
      await this.#publish({ ...this.#served, keyring: new Keyring(roots, currentEpoch) });
      log.warn({ epoch, root: hex(root.k256.publicKey) }, `stored root epoch ${epoch}; earlier backups do not have it`);
    });
  }

  /** The served roots with a new TLS certificate. @throws as `serveRoots` */
  renew(): Promise<ServedRoots> {
    return this.#change(async () => {
      const { rpcCert, links } = await serveRoots(this.#stored, this.keyring.currentEpoch, 'running', this.#services);
      this.#served = { ...this.#served, rpcCert, links };
      return this.#served;
    });
  }

  /** Waits for a change in progress, and refuses later ones. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#alone(async () => undefined);
  }

  #change<T>(task: () => Promise<T>): Promise<T> {
    return this.#alone(() => (this.#isClosed ? Promise.reject(invalidArgument('the KMS is stopping')) : task()));
  }

  async #publish(next: ServedRoots): Promise<void> {
    await this.#serve(next);
    this.#served = next;
  }
}
