import { createHash } from 'node:crypto';
import type { PckChainRequest } from '../../attestation/collateral.ts';
import { CHAINS_BY_REPORT, isChainOf, signedReportKey } from '../../attestation/dcap/missing-chain.ts';
import { pckTarget } from '../../attestation/dcap/pck-answers.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { DiskWrites } from './disk-writes.ts';
import { LookupShares } from './lookup-shares.ts';
import type { PckDirectory } from './pck-directory.ts';
import type { AcceptPckChain, PckSource } from './pck-source.ts';

/** Failed requests that are remembered, by their digest. */
const FAILED = { capacity: 1024, maxKeyLength: 64 };
/** Seconds for which a failed request is not sent again. */
const REST_SECONDS = 15;

export interface PckCacheOptions {
  readonly source: PckSource;
  /** Checks chains read from disk. */
  readonly accept: AcceptPckChain;
  /** null: nothing is stored. */
  readonly directory: Pick<PckDirectory, 'read' | 'write'> | null;
  /** Unix seconds. */
  readonly clock: () => number;
  /** Part of the lookups that one unauthenticated client may use. */
  readonly peerShare: number;
  /** Called with the errors of the disk, which no caller gets. */
  readonly warn: (error: unknown) => void;
}

/**
 * Keeps the PCK chains of hosts whose quotes carry none. Such a quote cannot be checked before its chain is there, so
 * anybody can cause lookups. A chain is therefore kept only for the QE report that its key signed, and a failure only
 * for the very same request: a sender that copies parts of a host's quote changes nothing for that host. Each sender
 * has a share of the lookups, which only failures use up, and known hosts need none.
 */
export class PckCache {
  readonly #options: PckCacheOptions;
  readonly #shares: LookupShares;
  readonly #chains = new BoundedMap<{ readonly pem: string; readonly validUntil: number }>(CHAINS_BY_REPORT);
  readonly #failed = new BoundedMap<{ readonly at: number; readonly error: CollateralError }>(FAILED);
  readonly #running = new Map<string, Promise<string>>();
  readonly #writes = new DiskWrites();

  constructor(options: PckCacheOptions) {
    this.#options = options;
    this.#shares = new LookupShares(options.clock, options.peerShare);
  }

  /** As `CollateralGetter.getPckChain`. @throws CollateralError */
  async get(wanted: PckChainRequest, sender: string | null = null): Promise<string> {
    const now = this.#options.clock();
    const report = signedReportKey(wanted.qeReport, wanted.qeReportSignature);
    const known = this.#chains.get(report);
    if (known !== undefined && now <= known.validUntil) return known.pem;
    const key = createHash('sha256').update(report).update(pckTarget(wanted)).digest('hex');
    const failed = this.#failed.get(key);
    if (failed !== undefined && Math.abs(now - failed.at) < REST_SECONDS) throw failed.error;
    const running = this.#running.get(key);
    if (running !== undefined) return running;
    const lookup = this.#shares.begin(sender);
    try {
      const started = this.#lookUp(wanted, report, key);
      this.#running.set(key, started);
      return await started;
    } catch (error) {
      lookup.asks();
      if (error instanceof CollateralError) this.#failed.set(key, { at: this.#options.clock(), error });
      throw error;
    } finally {
      this.#running.delete(key);
      lookup.ends();
    }
  }

  /** Resolves when every chain so far is on disk. */
  close(): Promise<void> {
    return this.#writes.close();
  }

  async #lookUp(wanted: PckChainRequest, report: string, key: string): Promise<string> {
    const { source, accept, directory, warn } = this.#options;
    const stored = await this.#fromDisk(wanted);
    const pem = stored ?? (await source(wanted));
    this.#chains.set(report, { pem, validUntil: accept(pem) });
    if (stored === null && directory !== null)
      void this.#writes.add(key, () => directory.write({ qeId: wanted.qeId, pem }), warn);
    return pem;
  }

  async #fromDisk(wanted: PckChainRequest): Promise<string | null> {
    const { accept, directory, warn } = this.#options;
    for (const { pem } of (await directory?.read(wanted.qeId).catch(warn)) ?? []) {
      if (!isChainOf(wanted, pem)) continue;
      try {
        accept(pem);
        return pem;
      } catch (error) {
        warn(error);
      }
    }
    return null;
  }
}
