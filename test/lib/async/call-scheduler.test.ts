import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { CallScheduler } from '../../../src/lib/async/call-scheduler.ts';

/** Every look at the clock takes as long as calls may begin at once, so that the second of a turn has to wait. */
function slow(waiting = 200): CallScheduler {
  let ms = 0;
  return new CallScheduler({ now: () => (ms += 2), waiting });
}

const never = (): AbortSignal => new AbortController().signal;
const unasked = (): AbortSignal => {
  throw new Error('a call that does not wait needs no signal');
};

describe('a call', () => {
  it.each(['small', 'large'] as const)('that comes alone is done at once (%s)', async (size) => {
    const turns = slow();
    for (let call = 0; call < 3; call++) {
      expect(turns.run(size, () => call, unasked)).toBe(call);
      await nextTurn();
      await nextTurn();
    }
  });

  it.each(['small', 'large'] as const)('of a burst that takes no time is done at once (%s)', (size) => {
    const turns = new CallScheduler({ now: () => 0 });
    expect(Array.from({ length: 50 }, (_, call) => turns.run(size, () => call, unasked))).toEqual([
      ...Array(50).keys(),
    ]);
  });

  it('throws as its work does when it is done at once, and rejects when it had to wait', async () => {
    const turns = slow();
    const failing = (message: string) => (): never => {
      throw new Error(message);
    };
    expect(() => turns.run('large', failing('first'), unasked)).toThrow('first');
    const waiting = [
      turns.run('large', failing('second'), never),
      turns.run('large', async () => failing('third')(), never),
      turns.run('large', () => 'fourth', never),
    ];
    const outcomes = await Promise.allSettled(waiting);
    expect(
      outcomes.map((outcome) => (outcome.status === 'fulfilled' ? outcome.value : String(outcome.reason))),
    ).toEqual(['Error: second', 'Error: third', 'fourth']);
  });
});

describe('a burst', () => {
  it('is done in its order, one call a turn of the event loop', async () => {
    const turns = slow();
    const done: number[] = [];
    for (let call = 0; call < 6; call++) void turns.run('large', () => done.push(call), never);
    expect(done).toEqual([0]);
    for (let turn = 1; turn <= 6; turn++) {
      await nextTurn();
      expect(done.length).toBeLessThanOrEqual(turn + 2);
    }
    await nextTurn();
    expect(done).toEqual([0, 1, 2, 3, 4, 5]);
  });

  it('of quick calls begins eight a turn, which then take their steps together', async () => {
    let ms = 0;
    const turns = new CallScheduler({ now: () => ms });
    void turns.run('large', () => (ms += 2), unasked);
    const steps: string[] = [];
    const work = async () => {
      steps.push('a');
      await Promise.resolve();
      steps.push('b');
    };
    for (let call = 0; call < 10; call++) void turns.run('large', work, never);
    await nextTurn();
    expect(steps.join('')).toBe('aaaaaaaabbbbbbbb');
    await nextTurn();
    expect(steps.slice(16).join('')).toBe('aabb');
  });

  it('of large calls lets small ones pass, and no large one', async () => {
    const turns = slow();
    const done: string[] = [];
    for (const call of ['a', 'b', 'c', 'd']) void turns.run('large', () => done.push(call), never);
    await nextTurn();
    void turns.run('large', () => done.push('late'), never);
    void turns.run('small', () => done.push('small'), unasked);
    expect(done.at(-1)).toBe('small');
    for (let turn = 0; turn < 6; turn++) await nextTurn();
    expect(done.filter((call) => call !== 'small')).toEqual(['a', 'b', 'c', 'd', 'late']);
  });

  it('leaves out who is gone by its turn', async () => {
    const turns = slow();
    const gone = new AbortController();
    const done: string[] = [];
    void turns.run('large', () => done.push('first'), unasked);
    const abandoned = turns.run(
      'large',
      () => done.push('gone'),
      () => gone.signal,
    );
    const last = turns.run('large', () => done.push('last'), never);
    gone.abort(new Error('the client has gone'));
    await expect(abandoned).rejects.toThrow('the client has gone');
    await last;
    expect(done).toEqual(['first', 'last']);
  });

  it.each(['small', 'large'] as const)('longer than the line keeps its order, and loses no %s call', async (size) => {
    const turns = slow(2);
    const done: number[] = [];
    await Promise.all([0, 1, 2, 3, 4, 5].map(async (call) => turns.run(size, () => done.push(call), never)));
    expect(done).toEqual([0, 1, 2, 3, 4, 5]);
  });

  it('of large calls is refused once a full line has taken 100 ms of one turn, but small calls never are', async () => {
    let ms = 0;
    const turns = new CallScheduler({ now: () => ms, waiting: 2 });
    const run = (size: 'small' | 'large') => turns.run(size, () => (ms += 50), never);
    const accepted = [run('large'), run('large'), run('large'), run('large')];
    expect(() => run('large')).toThrow(expect.objectContaining({ code: 'RESOURCE_EXHAUSTED' }));
    expect(run('small')).toBe(150);
    await Promise.all(accepted.map(async (call) => call));
    await nextTurn();
    expect(turns.run('large', () => 'room again', unasked)).toBe('room again');
  });
});

it.each([
  ['small', 320],
  ['small', 2000],
  ['large', 320],
] as const)('serves a crowd in turns: %s calls of %i callers, who each call again at once', async (size, callers) => {
  let ms = 0;
  const turns = new CallScheduler({ now: () => ms });
  const COST_MS = 0.25;
  const waits: number[] = [];
  const keepCalling = async (): Promise<void> => {
    while (waits.length < 10 * callers) {
      const sent = ms;
      await turns.run(size, () => (ms += COST_MS), never);
      waits.push(ms - sent);
      await nextTurn();
    }
  };
  await Promise.all(Array.from({ length: callers }, keepCalling));
  expect(Math.max(...waits)).toBeLessThan(1.5 * callers * COST_MS);
});

it('queues small calls for the time of their work, not for the time between them', async () => {
  let ms = 0;
  const turns = new CallScheduler({ now: () => ms });
  const results = [0, 0, 1, 1, 0].map((cost) => {
    ms += 5;
    return turns.run('small', () => (ms += cost), never);
  });
  expect(results.map((result) => result instanceof Promise)).toEqual([false, false, false, false, true]);
  await results.at(-1);
});

it('lets a crowd connect before its large calls begin, but not for ever', async () => {
  let [ms, connections, begun] = [0, 0, 0];
  const turns = new CallScheduler({ now: () => ms, connections: () => connections });
  const calls: unknown[] = [];
  const begunAfter = async (ticks: number): Promise<number> => {
    for (let tick = 0; tick < ticks; tick++) {
      [ms, connections] = [ms + 0.125, connections + 1];
      calls.push(turns.run('large', () => begun++, never));
      await nextTurn();
    }
    return begun;
  };
  expect([await begunAfter(100), await begunAfter(100)]).toEqual([1, 9]);
  await Promise.all(calls);
  expect(begun).toBe(200);
});
