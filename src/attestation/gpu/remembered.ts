import { createHash } from 'node:crypto';
import { BoundedMap } from '../../lib/async/bounded-map.js';
import { hex } from '../../lib/encoding/hex.js';
import { assertAllWithin, type TimeWindow } from '../../lib/x509/time-window.js';

/**
 * Results of verifying signed documents, by everything they were verified from. A valid signature stays valid for ever;
 * validity in time is checked again at every use. Nothing is kept for documents that were refused.
 */
export class Remembered<V extends { readonly windows: readonly TimeWindow[] }> {
  readonly #known: BoundedMap<V>;

  constructor(capacity: number) {
    this.#known = new BoundedMap({ capacity, maxKeyLength: 64 });
  }

  /**
   * @param inputs everything that `verify` depends on, but the time
   * @param now unix seconds
   * @throws VerificationError as `verify`, or when the document is no longer valid
   */
  get(inputs: readonly Uint8Array[], now: number, verify: () => V): V {
    const hash = createHash('sha256');
    for (const input of inputs) hash.update(`${input.length}:`).update(input);
    const key = hex(hash.digest());
    const known = this.#known.get(key);
    if (known !== undefined) {
      assertAllWithin(known.windows, now);
      return known;
    }
    const verified = verify();
    this.#known.set(key, verified);
    return verified;
  }
}
