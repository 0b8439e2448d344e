import { percentile } from '../median.ts';
import { residentMiB } from '../resident-memory.ts';
import { type Contender, cpuMs } from '../rpc/rounds.ts';

/** The servers that get one kind of call in turn. */
type Row = readonly Contender[];

/** One server under one kind of call, in one round. */
export interface Turn {
  /** Server CPU per call. */
  readonly ms: number;
  readonly perSecond: number;
  /** Resident memory of the server at the end of the turn. */
  readonly mib: number;
}

const TURN_SECONDS = 0.4;
const MIN_CALLS = 64;

/**
 * Every round goes through all rows, so each call is measured in a process that has just served all the others. The
 * servers of a row get the same number of calls, one right after the other, and their order is reversed in every second
 * round. Further rounds come first: they warm up, and find the number of calls that fills a turn.
 * @param seconds of measured load for each row and server
 * @returns for each row and each of its contenders, the turns of the measured rounds
 */
export async function mixedRounds(rows: readonly Row[], seconds: number): Promise<Turn[][][]> {
  const rounds = 2 * Math.ceil(seconds / TURN_SECONDS / 2);
  const warmUp = 1 + Math.ceil(rounds / 5);
  const states = rows.map((contenders) => ({
    calls: MIN_CALLS,
    sides: contenders.map((contender) => ({ contender, turns: [] as Turn[] })),
  }));
  for (let round = -warmUp; round < rounds; round++)
    for (const state of states) {
      for (const { contender, turns } of round % 2 === 0 ? state.sides : state.sides.toReversed())
        turns.push(await turn(contender, state.calls));
      if (round >= 0) continue;
      const rates = state.sides.map(({ turns }) => turns.at(-1)?.perSecond ?? 0);
      state.calls = Math.max(MIN_CALLS, Math.round((percentile(rates, 0) * seconds) / rounds));
    }
  return states.map(({ sides }) => sides.map(({ turns }) => turns.slice(warmUp)));
}

async function turn({ pid, load }: Contender, calls: number): Promise<Turn> {
  const [cpu, from] = [cpuMs(pid), performance.now()];
  await load(calls);
  const perSecond = (1000 * calls) / (performance.now() - from);
  return { ms: (cpuMs(pid) - cpu) / calls, perSecond, mib: residentMiB(pid) };
}
