// Folds one audit log into bounded tables of the facts that rotations use (spec/audit-log.md section 6).
import { z } from 'zod';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { NO_LEAK } from '../epochs/app-leak.ts';
import { RELEASING_METHODS } from '../release/release-log.ts';
import type { LogRecord } from './segment.ts';

/** Rows. The callers fit a response of Admin.ListApplications. */
export const MAX_ROWS = { caller: 20_000, version: 100_000, other: 10_000 };
const OPERATIONS = new Map<unknown, string>(Object.entries(RELEASING_METHODS));

const [text, number] = [z.string(), z.number()];
export const factSchema = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('caller'),
    time: z.int().min(0),
    release: text,
    appId: text,
    composeHash: text,
    /** The stored format has these two, but nothing reads them. */
    osImageHash: text.default(''),
    instanceId: text.default('*'),
    client: text,
    rootEpoch: number,
    isGateway: z.boolean(),
  }),
  z.object({
    kind: z.literal('version'),
    appId: text,
    composeHash: text,
    /** It got the roots, and not the keys of an application. */
    isKms: z.boolean(),
    /** Of its first record. */
    first: z.object({ n: number, appEpoch: number, leakedAppEpoch: number }),
    highestAppEpoch: number,
    oldestRootEpoch: number,
    /** The lowest epoch to which its application went back since that record. */
    rolledBackTo: number.optional(),
  }),
  z.object({ kind: z.literal('rollback'), appId: text, to: number, time: number }),
  z.object({ kind: z.literal('image'), osImageHash: text }),
]);
export type Fact<Kind = string> = Extract<z.infer<typeof factSchema>, { kind: Kind }>;

export class LogFacts {
  readonly #callers = new Table<Fact<'caller'>>();
  readonly #versions = new Table<Fact<'version'>>();
  readonly #others = new Table<Fact<'rollback' | 'image'>>();

  get all(): Fact[] {
    return [...this.#callers.rows, ...this.#versions.rows, ...this.#others.rows];
  }

  of<Kind extends Fact['kind']>(kind: Kind): Fact<Kind>[] {
    return this.all.filter((fact): fact is Fact<Kind> => fact.kind === kind);
  }

  /** Takes the next record of the log. */
  fold(record: LogRecord): void {
    const textOf = (name: string): string => (typeof record[name] === 'string' ? record[name].slice(0, 64) : '');
    const epochOf = (name: string): number => (typeof record[name] === 'number' ? record[name] >>> 0 : 0);
    const { n, event, release, certificate, leakedAppEpoch } = record;
    const [appId, composeHash, osImageHash] = [textOf('appId'), textOf('composeHash'), textOf('osImageHash')];
    const time = Math.max(0, Date.parse(textOf('time')) || 0);
    if (event === 'rollback' && appId !== '')
      this.#rollBack({ kind: 'rollback', appId, to: epochOf('to'), time }, Number(n) || Infinity);
    const operation = OPERATIONS.get(release);
    if (operation === undefined) return;
    const [rootEpoch, appEpoch, isKms] = [epochOf('rootEpoch'), epochOf('appEpoch'), release === 'GetKmsKey'];
    this.add({ kind: 'image', osImageHash });
    if (/^[0-9a-f]{64}$/.test(composeHash)) {
      const mark = leakedAppEpoch === undefined ? NO_LEAK : epochOf('leakedAppEpoch');
      const first = { n: Number.isSafeInteger(n) ? Number(n) : 0, appEpoch, leakedAppEpoch: mark };
      const epochs = { first, highestAppEpoch: appEpoch, oldestRootEpoch: rootEpoch };
      this.add({ kind: 'version', appId, composeHash, isKms, ...epochs });
    }
    const isGateway = isJsonObject(certificate) && certificate['subject'] === 'dstack-gateway';
    if (!isGateway && operation !== 'app_get_key') return;
    const call = { release: textOf('release'), client: textOf('client'), osImageHash: '', instanceId: '*' };
    this.add({ kind: 'caller', time, appId, composeHash, rootEpoch, isGateway, ...call });
  }

  add(fact: Fact): void {
    if (fact.kind === 'caller') this.#addCaller(fact);
    else if (fact.kind === 'version') this.#addVersion(fact);
    else this.#others.set(Object.values(fact).join(), fact);
  }

  /**
   * Cuts the tables to their limits. Returns false if a row was lost.
   * @param slack the factor by which a table may exceed its limit before it is cut
   */
  trim(slack = 1): boolean {
    return [
      this.#callers.cut(MAX_ROWS.caller, slack, wayOf),
      this.#versions.cut(MAX_ROWS.version, slack, ({ appId }) => appId),
      this.#others.cut(MAX_ROWS.other, slack, ({ kind }) => kind),
    ].every((lost) => lost.length === 0);
  }

  /** When a log is read again, the versions from after record `n` are known already. */
  #rollBack(rollback: Fact<'rollback'>, n: number): void {
    this.add(rollback);
    for (const version of this.#versions.rows)
      if (version.appId === rollback.appId && version.first.n < n)
        version.rolledBackTo = Math.min(rollback.to, version.rolledBackTo ?? Infinity);
  }

  #addVersion(version: Fact<'version'>): void {
    const key = `${version.appId},${version.composeHash},${version.isKms}`;
    const known = this.#versions.get(key) ?? version;
    // A file that was unreadable for a while is read after later ones.
    if (version.first.n < known.first.n) known.first = version.first;
    known.highestAppEpoch = Math.max(known.highestAppEpoch, version.highestAppEpoch);
    known.oldestRootEpoch = Math.min(known.oldestRootEpoch, version.oldestRootEpoch);
    this.#versions.set(key, known);
  }

  #addCaller(caller: Fact<'caller'>): void {
    const key = [wayOf(caller), caller.composeHash, caller.instanceId, caller.osImageHash].join();
    const known = this.#callers.get(key) ?? { ...caller };
    known.time = Math.max(known.time, caller.time);
    this.#callers.set(key, known);
  }
}

/** How an application has called, in whichever version. */
function wayOf({ appId, release, client, rootEpoch, isGateway }: Fact<'caller'>): string {
  return [appId, release, client, rootEpoch, isGateway].join();
}

/** Rows in the order of their last use. It numbers them, since moving an entry of a Map leaves garbage for each record. */
class Table<Row> {
  readonly #entries = new Map<string, { readonly key: string; row: Row; used: number }>();
  #uses = 0;

  get rows(): Row[] {
    return [...this.#entries.values()].toSorted((a, b) => a.used - b.used).map(({ row }) => row);
  }

  get(key: string): Row | undefined {
    return this.#entries.get(key)?.row;
  }

  set(key: string, row: Row): void {
    const [entry, used] = [this.#entries.get(key), this.#uses++];
    if (entry === undefined) this.#entries.set(key, { key, row, used });
    else [entry.row, entry.used] = [row, used];
  }

  /** Removes and returns the oldest rows of the largest groups, so that no application displaces the others. */
  cut(limit: number, slack: number, groupOf: (row: Row) => string): Row[] {
    if (this.#entries.size <= limit * slack) return [];
    const sizes = new Map<string, number>();
    const ranked = [...this.#entries.values()]
      .toSorted((a, b) => b.used - a.used)
      .map(({ key, row }) => {
        const group = groupOf(row);
        const rank = sizes.get(group) ?? 0;
        sizes.set(group, rank + 1);
        return { key, row, rank };
      });
    const surplus = ranked.toSorted((a, b) => a.rank - b.rank).slice(limit);
    for (const { key } of surplus) this.#entries.delete(key);
    return surplus.map(({ row }) => row).toReversed();
  }
}
