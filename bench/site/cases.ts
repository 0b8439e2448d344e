// What `npm run bench -- --site` does to one server. All times are in quotes of the device.
import { setTimeout as delay } from 'node:timers/promises';
import { percentile } from '../median.ts';
import { DEVICE_MS } from '../slow-device.ts';
import type { Site } from './servers.ts';
import { bodyOf, type Refusal, Visitor } from './visitor.ts';

const QUOTES = { toWarmUp: 6, measured: 20, toFillTheQueue: 5 };
const CALLS = { lone: 5, own: 8, besideFlood: 6 };
/** Each of the flood's addresses then stays within its own limit, and together they ask for twenty times the device's rate. */
const FLOOD_EVERY_MS = 50;
const NETWORK = { lone: 1, crowd: 2, flood: 3 };

const now = (): number => performance.now() / DEVICE_MS;
const pass = (quotes: number): Promise<void> => delay(quotes * DEVICE_MS);

const tell = ({ cause }: Refusal): void => void process.stdout.write(`  refused: ${cause}\n`);

/** The slowest of some calls, one after another; Infinity if one is refused. */
async function slowest(count: number, call: () => Promise<Refusal | null>): Promise<number> {
  let longest = 0;
  for (let at = 0; at < count; at++) {
    const from = now();
    const refusal = await call();
    if (refusal !== null) {
      tell(refusal);
      return Infinity;
    }
    longest = Math.max(longest, now() - from);
  }
  return longest;
}

export async function loneCaller(site: Site): Promise<number> {
  const visitor = new Visitor(site, NETWORK.lone, 0);
  try {
    // The agent makes its certificate for the first connection, which costs quotes too.
    await visitor.askForStatement();
    return await slowest(CALLS.lone, () => visitor.askForStatement());
  } finally {
    visitor.hangUp();
  }
}

export interface CrowdFigures {
  readonly answersPerQuote: number;
  readonly p99: number;
  /** From the first connection to the last answer. A broken connection counts too. */
  readonly refusals: number;
  readonly ownQuote: number;
}

/** Each caller sends one challenge after another. Once they are measured, the application asks for quotes beside them. */
export async function crowd(site: Site, callers: number, socketPath: string): Promise<CrowdFigures> {
  const answers: { readonly from: number; readonly to: number }[] = [];
  const over = new AbortController();
  let refusals = 0;
  const ask = async (visitor: Visitor): Promise<void> => {
    const from = now();
    const refusal = await visitor.askForStatement();
    if (refusal === null) return void answers.push({ from, to: now() });
    if (refusals++ === 0) tell(refusal);
    await pass(1);
  };
  const visitors = Array.from({ length: callers }, (_, at) => new Visitor(site, NETWORK.crowd, at));
  const turns = visitors.map((visitor) => ({ visitor, first: ask(visitor) }));
  const asking = turns.map(async ({ visitor, first }) => {
    await first;
    while (!over.signal.aborted) await ask(visitor);
  });
  const measure = async (): Promise<{ begin: number; end: number; ownQuote: number }> => {
    await Promise.all(turns.map(({ first }) => first));
    await pass(QUOTES.toWarmUp);
    const begin = now();
    await pass(QUOTES.measured);
    const end = now();
    // The last measured calls must end before the application takes every second turn.
    await pass(3);
    const getQuote = async (): Promise<Refusal | null> => {
      const body = await bodyOf({ socketPath, path: '/GetQuote?report_data=ab' });
      return typeof body === 'string' ? null : body;
    };
    return { begin, end, ownQuote: await slowest(CALLS.own, getQuote) };
  };
  try {
    const [{ begin, end, ownQuote }] = await Promise.all([measure().finally(() => over.abort()), ...asking]);
    const isMeasured = (time: number): boolean => time >= begin && time < end;
    const times = answers.filter(({ from }) => isMeasured(from)).map(({ from, to }) => to - from);
    const answersPerQuote = answers.filter(({ to }) => isMeasured(to)).length / (end - begin);
    return { answersPerQuote, p99: percentile(times, 99), refusals, ownQuote };
  } finally {
    over.abort();
    for (const visitor of visitors) visitor.hangUp();
  }
}

/** The slowest answer to a new verifier. @throws Error unless the flood was both served and too large to serve */
export async function besideFlood(site: Site): Promise<number> {
  const visitors: Visitor[] = [];
  const outcomes = new Set<boolean>();
  const timer = setInterval(() => {
    const visitor = new Visitor(site, NETWORK.flood, visitors.length);
    visitors.push(visitor);
    void visitor.askPlainly().then((isAnswered) => (outcomes.add(isAnswered), visitor.hangUp()));
  }, FLOOD_EVERY_MS);
  try {
    await pass(QUOTES.toFillTheQueue);
    const longest = await slowest(CALLS.besideFlood, () => {
      const visitor = new Visitor(site, NETWORK.lone, 1);
      return visitor.askForStatement().finally(() => visitor.hangUp());
    });
    if (outcomes.size < 2) throw new Error(`the plain challenges were ${outcomes.has(true) ? 'all' : 'never'} served`);
    return longest;
  } finally {
    clearInterval(timer);
    for (const visitor of visitors) visitor.hangUp();
  }
}
