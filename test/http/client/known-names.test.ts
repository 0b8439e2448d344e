import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { LookupFailed } from '../../../src/http/client/failures.ts';
import { KnownNames } from '../../../src/http/client/known-names.ts';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

/** Names whose lookups the test ends. `ask` gives what a caller has got so far. */
function resolver() {
  const lookups: { name: string; answer: (addresses: string[]) => void; fail: (code: string) => void }[] = [];
  const names = new KnownNames(
    (name) =>
      new Promise((answer, reject) =>
        lookups.push({ name, answer, fail: (code) => reject(new LookupFailed(name, code)) }),
      ),
  );
  const ask = (name = 'policy', signal = new AbortController().signal) => {
    const caller: { got: unknown } = { got: 'waiting' };
    names.addressesOf(name, signal).then(
      (addresses) => (caller.got = addresses),
      (error: Error) => (caller.got = error.message),
    );
    return caller;
  };
  const pass = (ms = 0) => vi.advanceTimersByTimeAsync(ms);
  const learn = async (address: string) => {
    ask();
    lookups.at(-1)?.answer([address]);
    await pass();
  };
  /** Returns a caller's result if the lookup that it starts fails after `ms`. */
  const afterFailure = async (code: string, ms = 0) => {
    const caller = ask();
    await pass(ms);
    lookups.at(-1)?.fail(code);
    await pass();
    return caller.got;
  };
  /** Lets time pass without callers, while each lookup fails at once. */
  const failFor = async (ms: number, code: string) => {
    for (let left = ms; left > 0; left -= SECOND / 2) {
      await pass(SECOND / 2);
      lookups.at(-1)?.fail(code);
    }
  };
  return { failFor, names, lookups, ask, pass, learn, afterFailure };
}

it('has one lookup under way for a name, and other names do not wait for it', async () => {
  const { lookups, ask, pass } = resolver();
  const callers = Array.from({ length: 50 }, () => ask('dead'));
  const other = ask('policy');
  lookups[1]?.answer(['10.0.0.1']);
  await pass();
  expect(lookups.map(({ name }) => name)).toEqual(['dead', 'policy']);
  expect([other.got, callers[49]?.got]).toEqual([['10.0.0.1'], 'waiting']);
});

it('follows a changed record after five seconds, and makes no lookup until then', async () => {
  const { lookups, ask, pass, learn } = resolver();
  await learn('10.0.0.1');
  await pass(4 * SECOND);
  const early = ask();
  await pass(2 * SECOND);
  const late = ask();
  await pass(400);
  lookups[1]?.answer(['10.0.0.2']);
  await pass();
  expect([early.got, late.got, lookups.length]).toEqual([['10.0.0.1'], ['10.0.0.2'], 2]);
});

it('uses the last answer when a lookup is slow, and only its first callers wait', async () => {
  const { lookups, ask, pass, learn } = resolver();
  await learn('10.0.0.1');
  await pass(20 * SECOND);
  const first = ask();
  await pass(500);
  const second = ask();
  await pass();
  expect([first.got, second.got, lookups.length]).toEqual([['10.0.0.1'], ['10.0.0.1'], 2]);
});

it.each([
  ['EAI_AGAIN', 'EAI_AGAIN'],
  ['ENODATA', 'ENOTFOUND'],
])('uses the last answer for an hour while lookups fail with %s', async (reason, code) => {
  const { failFor, learn, afterFailure } = resolver();
  await learn('10.0.0.1');
  await failFor(59 * MINUTE, reason);
  expect(await afterFailure(reason)).toEqual(['10.0.0.1']);
  await failFor(2 * MINUTE, reason);
  expect(await afterFailure(reason)).toBe(`the lookup of policy failed: getaddrinfo ${code}`);
});

it('forgets a deleted name after a minute, unless the denial was as slow as a silent name server', async () => {
  const { failFor, learn, afterFailure } = resolver();
  await learn('10.0.0.1');
  await failFor(50 * SECOND, 'ENOTFOUND');
  expect(await afterFailure('ENOTFOUND')).toEqual(['10.0.0.1']);
  await failFor(20 * SECOND, 'ENOTFOUND');
  expect(await afterFailure('ENOTFOUND')).toBe('the lookup of policy failed: getaddrinfo ENOTFOUND');

  await learn('10.0.0.1');
  await failFor(130 * SECOND, 'EAI_AGAIN');
  expect(await afterFailure('ENOTFOUND', 10 * SECOND)).toEqual(['10.0.0.1']);
});

it('follows a name without callers, however slow its lookups are, and forgets it after an hour', async () => {
  const { names, lookups, ask, pass, learn } = resolver();
  const answerSlowly = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 5) {
      const lookup = lookups.at(-1);
      await pass(5 * SECOND);
      lookup?.answer(['10.0.0.2']);
    }
  };
  await learn('10.0.0.1');
  expect(names.hasLeft('policy', '10.0.0.1')).toBe(false);
  await answerSlowly(45);
  expect(names.hasLeft('policy', '10.0.0.1')).toBe(true);
  await answerSlowly(3600);
  expect(vi.getTimerCount()).toBe(0);
  const caller = ask();
  await pass(SECOND);
  expect(caller.got).toBe('waiting');
});

it('waits for three name servers, and keeps an answer that comes after its caller has left', async () => {
  const { lookups, ask, pass } = resolver();
  const first = ask();
  await pass(15 * SECOND);
  expect(first.got).toBe('waiting');
  await pass(SECOND);
  expect(first.got).toBe('the lookup of policy did not end within 16000 ms');
  lookups[0]?.answer(['10.0.0.1']);
  await pass();
  const second = ask();
  await pass();
  expect([second.got, lookups.length]).toEqual([['10.0.0.1'], 1]);
});

it('leaves no timer of a caller that gives up', async () => {
  const { ask, pass } = resolver();
  const impatience = new AbortController();
  const caller = ask('policy', impatience.signal);
  impatience.abort(new Error('given up'));
  await pass();
  expect([caller.got, vi.getTimerCount()]).toEqual(['given up', 0]);
});

it('replaces a lookup that never ends, and ignores its late answer', async () => {
  const { lookups, ask, pass, learn } = resolver();
  ask();
  await pass(30 * SECOND);
  await learn('10.0.0.2');
  lookups[0]?.answer(['10.0.0.1']);
  await pass();
  const caller = ask();
  await pass();
  expect([caller.got, lookups.length]).toEqual([['10.0.0.2'], 2]);
});

it('replaces stuck lookups ever more seldom, and takes a late answer if it is the only one', async () => {
  const { lookups, ask, pass } = resolver();
  for (let second = 0; second < 3600; second += 10) {
    ask();
    await pass(10 * SECOND);
  }
  expect(lookups).toHaveLength(7);
  lookups[0]?.answer(['10.0.0.1']);
  await pass();
  const caller = ask();
  await pass(SECOND);
  expect(caller.got).toEqual(['10.0.0.1']);
});

it('looks a name up again at once when its addresses did not work', async () => {
  const { names, ask, pass, learn } = resolver();
  await learn('10.0.0.1');
  names.doubt('policy');
  await learn('10.0.0.2');
  const caller = ask();
  await pass();
  expect(caller.got).toEqual(['10.0.0.2']);
});

it('keeps the addresses of a vanished family as a last resort, for an hour', async () => {
  const { names, lookups, ask, pass, learn } = resolver();
  ask();
  lookups.at(-1)?.answer(['192.0.2.1', '2001:db8::1']);
  for (const address of ['2001:db8::1', '2001:db8::2']) {
    await pass(6 * SECOND);
    await learn(address);
    expect([names.lastResort('policy'), names.hasLeft('policy', '192.0.2.1')]).toEqual([['192.0.2.1'], false]);
  }
  expect(names.hasLeft('policy', '2001:db8::1')).toBe(true);
  await pass(6 * SECOND);
  await learn('192.0.2.2');
  expect([names.lastResort('policy'), names.hasLeft('policy', '192.0.2.1')]).toEqual([['2001:db8::2'], true]);
  await pass(60 * MINUTE);
  expect(names.lastResort('policy')).toEqual([]);
});
