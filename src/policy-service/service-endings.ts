import { databaseServers } from './database/database-servers.ts';
import { ServerWatch } from '../kms/health/server-watch.ts';
import type { DatabaseAddress } from './database/database-url.ts';
import { type Concern, ENDING_SUBJECTS, isOfService } from '../kms/policy/webhook/service-concerns.ts';
import type { Log } from '../lib/log/log.ts';
import type { Metric } from '../lib/metrics/metric.ts';
import { type Ending, endingMetrics, mostUrgent, stateOf } from '../lib/x509/ending.ts';

const DAY = 86_400;
const STATES = {
  ending: 'ends soon: renew it',
  ended: 'has ended, so no connection that needs it can be made: renew it',
  unknown: 'cannot be read, so its end is unknown',
} as const;

export interface EndingConcern {
  readonly concern: Concern;
  /** In ISO 8601. */
  readonly end: string | undefined;
}

export interface ServiceEndingsOptions {
  /** The service's own certificate and its intermediates. */
  readonly own: () => readonly Ending[];
  readonly database: DatabaseAddress | null;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/** The certificates that a policy service depends on. */
export class ServiceEndings {
  readonly #options: ServiceEndingsOptions;
  readonly #watches: readonly ServerWatch[];
  #reminded = new Set<string>();

  constructor(options: ServiceEndingsOptions) {
    const { database, clock } = (this.#options = options);
    this.#watches = (database === null ? [] : databaseServers(database)).map((one) => new ServerWatch(one, clock));
  }

  /** Each code once, and the most urgent first. */
  concerns(): readonly EndingConcern[] {
    const all = this.#troubles().map(({ concern, end }) => ({ concern, end }));
    return all.filter((one, at) => all.findIndex(({ concern }) => concern === one.concern) === at);
  }

  metrics(): readonly Metric[] {
    return endingMetrics(this.#all(), this.#options.clock());
  }

  /** Asks the database's servers, and logs each trouble once a day. */
  look(how: 'look' | 'lookIfDue'): void {
    for (const watch of this.#watches) watch[how]();
    const { clock, log } = this.#options;
    const today = new Set<string>();
    for (const { concern, end, of, detail, text } of this.#troubles()) {
      const reminder = JSON.stringify([concern, of, end, Math.floor(clock() / DAY)]);
      if (!this.#reminded.has(reminder)) log.warn({ concern, of, end, error: detail }, text);
      today.add(reminder);
    }
    this.#reminded = today;
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
  }

  #all(): readonly Ending[] {
    return [...this.#options.own(), ...this.#watches.flatMap(({ endings }) => endings)];
  }

  #troubles(): readonly (EndingConcern & Pick<Ending, 'of'> & { detail: string | undefined; text: string })[] {
    const now = this.#options.clock();
    const troubled = this.#all().filter((one) => stateOf(one, now) !== 'ok');
    return (troubled.length === 0 ? [] : mostUrgent(troubled, now)).flatMap((ending) => {
      const [{ kind, of, detail }, state] = [ending, stateOf(ending, now)];
      if (state === 'ok' || !isOfService(kind)) return [];
      const { code, name } = ENDING_SUBJECTS[kind];
      const end = ending.end === null ? undefined : new Date(ending.end * 1000).toISOString();
      return [{ concern: `${code}-${state}` as const, end, of, detail, text: `${name} ${STATES[state]}` }];
    });
  }
}
