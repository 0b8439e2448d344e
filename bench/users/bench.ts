// The inputs that all parts of `npm run bench` share.
import { createHash } from 'node:crypto';
import type { Schedule } from '../rpc/rounds.ts';
import type { Servers } from '../rpc/servers.ts';

export interface Bench {
  /** An empty folder for this part. */
  readonly directory: string;
  /** The package, as npm installs it. */
  readonly installed: string;
  /** Ends its processes after this part. */
  readonly servers: Servers;
  /** A folder with upstream's programs. */
  readonly peer: string | null;
  /** The package of another version, as npm installs it. */
  readonly against: string | null;
  readonly draws: Draws;
  /** Multiplies the number of calls in a round, and the size of large inputs. */
  readonly scale: number;
  readonly schedule: Schedule;
}

/** A number of calls or records for this run. */
export const scaled = ({ scale }: Pick<Bench, 'scale'>, count: number): number => Math.ceil(count * scale);

/** Sizes and names that depend on nothing but the seed and their order. */
export class Draws {
  readonly #seed: string;
  #made = 0;

  constructor(seed: string) {
    this.#seed = seed;
  }

  bytes(length: number): Buffer {
    return createHash('shake256', { outputLength: length })
      .update(`${this.#seed} ${this.#made++}`)
      .digest();
  }

  /** Both ends are possible. */
  between(least: number, most: number): number {
    return least + (this.bytes(4).readUInt32BE() % (most - least + 1));
  }

  /** Between 8 and 40 lower-case letters and digits. */
  name(): string {
    return `n${this.bytes(20).toString('hex').slice(0, this.between(7, 39))}`;
  }
}
