import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { KmsClientError } from '../../src/lib/errors/kms-client-error.ts';
import { KmsReplicas } from '../../src/client/kms-replicas.ts';

const away = new KmsClientError('KMS_UNREACHABLE', 'away');
const refused = (kmsCode: string | null): KmsClientError => new KmsClientError('KMS_REFUSED', 'no', { kmsCode });

/** Replicas that answer with their name, or fail as `failures` says, and a list of those that were asked. */
function replicas(failures: Record<string, Error>): { readonly asked: string[]; readonly ask: () => Promise<string> } {
  const asked: string[] = [];
  const all = new KmsReplicas(['a', 'b', 'c'].map((url) => ({ url, client: url })));
  const call = async (name: string): Promise<string> => {
    asked.push(name);
    if (failures[name] !== undefined) throw failures[name];
    return name;
  };
  return { asked, ask: () => all.ask(call) };
}

it('asks each in turn, and the one that answered last first', async () => {
  const failures: Record<string, Error> = { a: away };
  const { asked, ask } = replicas(failures);
  expect([await ask(), await ask()]).toEqual(['b', 'b']);
  failures['b'] = refused('INTERNAL_ERROR');
  failures['c'] = refused(null);
  delete failures['a'];
  expect(await ask()).toBe('a');
  expect(asked.join('')).toBe('abbbca');
});

it('asks the next one after a refusal: its policy may be newer', async () => {
  for (const code of ['UNAUTHORIZED', 'MEASUREMENT_NOT_FOUND', 'KEY_NOT_FOUND'])
    expect(await replicas({ a: refused(code) }).ask(), code).toBe('b');
  const everywhere = { a: refused('MEASUREMENT_NOT_FOUND'), b: refused('UNAUTHORIZED'), c: away };
  await expect(replicas(everywhere).ask()).rejects.toMatchObject({ kmsCode: 'MEASUREMENT_NOT_FOUND' });
});

it('asks nobody else when the request is malformed', async () => {
  const { asked, ask } = replicas({ a: refused('INVALID_ARGUMENT') });
  await expect(ask()).rejects.toMatchObject({ kmsCode: 'INVALID_ARGUMENT' });
  expect(asked).toEqual(['a']);
});

it('retries transient failures, and less often until an outage of all has ended', async () => {
  const failures: Record<string, Error> = { a: away, b: refused('INTERNAL_ERROR'), c: refused('NOT_READY') };
  const { asked, ask } = replicas(failures);
  const attempts = (): Promise<number> =>
    ask()
      .catch(() => null)
      .then(() => asked.splice(0).length);
  expect([await attempts(), await attempts()]).toEqual([30, 6]);
  delete failures['a'];
  expect(await attempts()).toBe(1);
  failures['a'] = away;
  expect(await attempts()).toBe(30);
});

it.each([
  refused('MEASUREMENT_NOT_FOUND'),
  refused('RESOURCE_EXHAUSTED'),
  new KmsClientError('KMS_NOT_TRUSTED', 'another root'),
  new KmsClientError('KMS_UNREACHABLE', 'late', { cause: new DOMException('', 'TimeoutError') }),
])('does not retry after $code $kmsCode', async (error) => {
  const { asked, ask } = replicas({ a: away, b: error, c: away });
  await expect(ask()).rejects.toThrow(KmsClientError);
  expect(asked.join('')).toBe('abc');
});

it.each([
  [away, { code: 'KMS_UNREACHABLE', kmsCode: null }],
  [refused('NOT_READY'), { kmsCode: 'NOT_READY' }],
  [refused('MEASUREMENT_NOT_FOUND'), { kmsCode: 'MEASUREMENT_NOT_FOUND' }],
  [refused('NOT_FOUND'), { kmsCode: 'NOT_FOUND' }],
])('says that a feature is missing only if all lack it: $code $kmsCode of the others', async (others, outcome) => {
  await expect(replicas({ a: refused('NOT_FOUND'), b: others, c: others }).ask()).rejects.toMatchObject(outcome);
});

it('says what a KMS refused rather than that others are away', async () => {
  await expect(replicas({ a: away, b: refused(null), c: away }).ask()).rejects.toMatchObject({ code: 'KMS_REFUSED' });
  await expect(replicas({ a: away, b: away, c: away }).ask()).rejects.toMatchObject({
    code: 'KMS_UNREACHABLE',
    message: 'no KMS answered: a: away; b: away; c: away',
  });
});

describe('a KMS that stays silent', () => {
  /** Replicas whose calls the test ends. */
  function silent() {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const calls: { name: string; answer: () => void; fail: () => void }[] = [];
    const all = new KmsReplicas(['a', 'b', 'c'].map((url) => ({ url, client: url })));
    const call = (name: string): Promise<string> =>
      new Promise((resolve, reject) => calls.push({ name, answer: () => resolve(name), fail: () => reject(away) }));
    const askedAfter = async (ms: number): Promise<string> => {
      await vi.advanceTimersByTimeAsync(ms);
      return calls.map(({ name }) => name).join('');
    };
    return { calls, askedAfter, ask: (signal?: AbortSignal) => all.ask(call, signal) };
  }

  it.each([
    [0, 'a'],
    [1, 'b'],
  ])('lets the next be asked after ten seconds, and the first answer counts: that of %i', async (quicker, name) => {
    const { calls, askedAfter, ask } = silent();
    const response = ask();
    expect([await askedAfter(9_999), await askedAfter(1)]).toEqual(['a', 'ab']);
    calls[quicker]?.answer();
    expect(await response).toBe(name);
    calls[1 - quicker]?.answer();
    expect(await askedAfter(60_000)).toBe('ab');
    void ask();
    expect(await askedAfter(0)).toBe(`ab${name}`);
  });

  it('is alone blamed when the caller leaves, and is not asked first by the next caller', async () => {
    const { calls, askedAfter, ask } = silent();
    const impatience = new AbortController();
    const response = ask(impatience.signal);
    await askedAfter(3_000);
    impatience.abort();
    calls[0]?.fail();
    await expect(response).rejects.toBe(away);
    void ask();
    expect(await askedAfter(0)).toBe('ab');
  });
});
