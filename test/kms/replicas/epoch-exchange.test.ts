import { randomBytes } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, it, onTestFinished, vi } from 'vitest';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { isAhead } from '../../../src/kms/epochs/rollbacks.ts';
import { readSentRecord, writeSentRecord } from '../../../src/kms/epochs/served-record.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { EpochExchange } from '../../../src/kms/replicas/epoch-exchange.ts';
import type { Peer } from '../../../src/kms/replicas/peer.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { rootOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const idOf = (app: number) => app.toString(16).padStart(40, '0');
const raised = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, app) => [idOf(app), 1]));
const FIRST = new Keyring(rootsOf('A'), 0);
const LOGGED = 'cd'.repeat(8);
const LEAK = { appEpoch: 0, versions: ['ab'.repeat(8)] };

/** prpc JSON to a message, and back. */
function convert(value: unknown, rename: (key: string) => string): unknown {
  if (typeof value === 'string') return Buffer.from(value, 'hex');
  if (value instanceof Uint8Array) return hex(value);
  if (Array.isArray(value)) return value.map((item) => convert(item, rename));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, member]) => [rename(key), key === 'wanted' ? member : convert(member, rename)]),
  );
}

/** A replica whose one peer is whatever `wire.to` is. */
function replica(apps: Record<string, number> = {}, keyring = FIRST) {
  const { served } = servedOf('A', apps);
  const [stop, followed] = [new AbortController(), new Set<string>()];
  onTestFinished(() => stop.abort());
  const wire = { to: (_request: object): Promise<unknown> => Promise.reject(new Error('away')), sizes: [] as number[] };
  const send = async (request: object) => {
    const response = await wire.to(request);
    wire.sizes.push(JSON.stringify([request, response]).length);
    return new JsonFields(response, 'answer', (text) => new Error(text));
  };
  const logs = { versionsBeforeMark: async () => [{ name: LOGGED, firstEpoch: 0, lastEpoch: 0 }] };
  const policy = { name: '', asked: [] as string[] };
  const exchange = new EpochExchange({
    unlistedPolicy: () => policy.name,
    onWanted: async (ids) => void policy.asked.push(...ids),
    served,
    logs,
    links: [{ url: 'peer', call: (_, request) => send(request), exchange: send, hangUp() {} }],
    policyKind: 'asked',
    async onChanges(records) {
      for (const [appId, record] of records) if (isAhead(record, served.recordOf(appId))) followed.add(appId);
    },
    keyring: () => keyring,
    clock: () => 0,
    random: randomBytes,
    stopped: stop.signal,
    log: SILENT,
  });
  const answer = async (request: object) =>
    convert(
      await exchange.answer(convert(request, (key) => key.replace(/_(.)/g, (_, next) => next.toUpperCase())) as never),
      (key) => key.replace(/[A-Z]/g, '_$&').toLowerCase(),
    );
  const activate = (next: Keyring) => void (keyring = next);
  return { served, logs, policy, activate, exchange, followed, wire, answer, peer: exchange.peers[0] as Peer };
}

async function pair(ofCaller: Record<string, number>, ofCallee: Record<string, number>) {
  const [a, b] = [replica(ofCaller), replica(ofCallee)];
  a.wire.to = b.answer;
  await a.exchange.start();
  return { a, b };
}

it('carries long records both ways, and then only what changes', async () => {
  const { a, b } = await pair({ ...raised(500), [idOf(20_000)]: 1 }, raised(10_000));
  expect([a.peer.records.size, a.followed.size, [...b.followed]]).toEqual([10_000, 9_500, [idOf(20_000)]]);
  await b.served.rememberApps(FIRST, [[idOf(7), { appEpoch: 2, leak: LEAK }]]);
  a.wire.sizes = [];
  await a.peer.exchange();
  expect(a.exchange.recordOf(idOf(7))).toEqual({ appEpoch: 2, leak: LEAK });
  expect(Math.max(...a.wire.sizes)).toBeLessThan(600);
  expect(a.served.recordOf(idOf(7)).appEpoch).toBe(1);
});

it('no release causes a call, but the first under a new epoch waits until the peer has heard of it', async () => {
  const { a, b } = await pair(raised(50), {});
  a.wire.sizes = [];
  for (let app = 0; app < 1000; app++) await a.exchange.settled(idOf(app), { appEpoch: 1 });
  expect(a.wire.sizes).toEqual([]);
  const ids = [idOf(60), idOf(61), idOf(62)];
  await a.served.rememberApps(
    FIRST,
    ids.map((id) => [id, { appEpoch: 1 }]),
  );
  await Promise.all(ids.map((id) => a.exchange.settled(id, { appEpoch: 1 })));
  expect([...b.followed].slice(-3)).toEqual(ids);
});

it('a peer with another unlisted policy is asked about all released applications, in bulk', async () => {
  const { a, b } = await pair({}, {});
  b.policy.name = 'aa';
  await a.peer.exchange();
  a.wire.sizes = [];
  const ids = Object.keys(raised(640));
  await Promise.all(ids.map((id) => a.exchange.settled(id, { appEpoch: 0 })));
  expect(b.policy.asked).toEqual(ids);
  expect(a.wire.sizes.length).toBeLessThan(12);
});

it('a rollback at the peer ends its lead, a lost disk does not, and the new process hears everything', async () => {
  const { a, b } = await pair({ [idOf(9)]: 1 }, raised(3));
  await b.served.lowerApp(idOf(0), 0);
  await a.peer.exchange();
  const shown = () => [0, 1, 2].map((app) => a.exchange.recordOf(idOf(app)).appEpoch);
  expect(shown()).toEqual([0, 1, 1]);
  const restarted = replica({ [idOf(2)]: 1 });
  a.wire.to = restarted.answer;
  await a.peer.exchange();
  expect([shown(), [...restarted.followed]]).toEqual([[0, 1, 1], [idOf(9)]]);
  expect([1, 2].map((app) => a.peer.canTakeBack(idOf(app)))).toEqual([false, true]);
  await restarted.served.lowerApp(idOf(2), 0);
  await a.peer.forget(idOf(1));
  await a.peer.exchange();
  expect(shown()).toEqual([0, 0, 0]);
});

it('a peer that was restored from before a leak takes no mark back, even with a later epoch', async () => {
  const { a, b } = await pair({}, {});
  await b.served.rememberApps(FIRST, [[idOf(0), { appEpoch: 1, leak: LEAK }]]);
  await a.peer.exchange();
  a.wire.to = replica({ [idOf(0)]: 2 }).answer;
  await a.peer.exchange();
  expect(a.exchange.recordOf(idOf(0))).toEqual({ appEpoch: 2, leak: LEAK });
});

it('neither silence, a replay, a reflection nor a claim to be older takes anything back', async () => {
  const [a, b] = [replica(), replica()];
  let old: unknown;
  a.wire.to = async (request) => (old = await b.answer(request));
  await a.exchange.start();
  a.wire.to = replica(raised(1)).answer;
  await a.peer.exchange();
  for (const [to, state] of [
    [() => Promise.reject(new Error('away')), 'unreachable'],
    [async () => old, 'unreachable'],
    [async (request: object) => ({ ...((await b.answer(request)) as object), unlisted_policy: 'aa' }), 'unreachable'],
    [a.answer, 'self'],
  ] as const) {
    a.wire.to = to;
    await a.peer.exchange();
    await a.exchange.settled(idOf(0), { appEpoch: 0 });
    expect([a.peer.state, a.exchange.recordOf(idOf(0)).appEpoch]).toEqual([state, 1]);
    expect(await a.exchange.isUncomparedForSealing(idOf(0))).toBe(true);
  }
  expect(a.peer.failures).toBeGreaterThanOrEqual(3);
});

it.each(['request', 'response'])('a %s with any field changed counts for nothing', async (side) => {
  const values = fc.oneof(
    fc.nat(3),
    fc.boolean(),
    fc.uint8Array({ maxLength: 32 }).map(hex),
    fc.constant(idOf(5)),
    fc.constant([]),
  );
  const property = fc.property(fc.boolean(), fc.nat(), values, async (isOfApp, at, value) => {
    const [a, b] = [replica(raised(1)), replica()];
    await b.served.rememberApps(FIRST, [[idOf(1), { appEpoch: 1, leak: LEAK }]]);
    let isChanged = false;
    const change = <T>(message: T) => {
      const part = (isOfApp ? (message as { apps: object[] }).apps[0] : message) as Record<string, unknown>;
      const keys = Object.keys(part).filter((name) => name !== 'found');
      const key = keys[at % keys.length] as string;
      isChanged = typeof part[key] === typeof value && part[key] !== value;
      if (isChanged) part[key] = value;
      return message;
    };
    a.wire.to = (request) => (side === 'request' ? b.answer(change(request)) : b.answer(request).then(change));
    await a.peer.askAbout(idOf(2));
    expect([a.peer.state, a.peer.records.size]).toEqual(isChanged ? ['unreachable', 0] : ['current', 1]);
    expect(b.followed.size).toBe(isChanged && side === 'request' ? 0 : 1);
  });
  await fc.assert(property, { seed: 1, numRuns: 400 });
});

const afterLeak = { ...rootOf('B'), k256: new K256Key(withLeakMark(rootOf('B').k256.scalar)) };

it.each([
  ['a retired root', FIRST, new Keyring(rootsOf('AB'), 1), 'current'],
  ['a root that is pending there', new Keyring(rootsOf('AB'), 1), new Keyring(rootsOf('AB'), 0), 'current'],
  ['a root that the peer lacks', new Keyring(rootsOf('AB'), 1), FIRST, 'unreachable'],
  ['another root', new Keyring(rootsOf('X'), 0), FIRST, 'unreachable'],
  ['a leaked root', FIRST, new Keyring([rootOf('A'), afterLeak], 1), 'unreachable'],
])('a caller with %s', async (_, ofCaller, ofCallee, state) => {
  const a = replica({}, ofCaller);
  a.wire.to = replica({}, ofCallee).answer;
  await a.exchange.start();
  expect(a.peer.state).toBe(state);
});

it.each([
  ['planned rotation', rootOf('B'), 1],
  ['leak', afterLeak, 0],
])('what a peer has shown under the old root, after a %s', async (_, next, appEpoch) => {
  const { a } = await pair({}, raised(1));
  a.activate(new Keyring([rootOf('A'), next], 1));
  await a.peer.exchange();
  expect([a.peer.state, a.exchange.recordOf(idOf(0)).appEpoch]).toEqual(['unreachable', appEpoch]);
});

it("a peer's lead is on record while it lasts, travels with the roots, and returns with a peer that was forgotten", async () => {
  const { a, b } = await pair(raised(1), raised(3));
  const recorded = async () => {
    await a.exchange.recordLeads();
    return a.served.record.peers?.map(({ appId }) => Number(appId)).toSorted();
  };
  expect(await recorded()).toEqual([1, 2]);
  expect(readSentRecord(writeSentRecord(a.served.record, FIRST), FIRST).peers).toEqual(a.served.record.peers);
  await a.peer.forget(idOf(1));
  expect(await recorded()).toEqual([2]);
  await a.peer.exchange();
  expect(await recorded()).toEqual([1, 2]);
  await a.served.rememberApps(FIRST, [[idOf(1), { appEpoch: 1 }]]);
  expect(await recorded()).toEqual([2]);
  await b.served.lowerApp(idOf(2), 0);
  await a.peer.exchange();
  expect(await recorded()).toEqual([]);
});

it('leads that do not fit beside the roots are cut, and the record says so', async () => {
  const { a } = await pair(raised(9_000), raised(10_000));
  await a.exchange.recordLeads();
  const text = writeSentRecord(a.served.record, FIRST);
  expect(text).toContain(idOf(9_999));
  expect(text.length).toBeLessThan(460_000);
  expect(readSentRecord(text, FIRST)).toMatchObject({ isPartial: true, appEpochs: a.served.appEpochs });
});

it('a lead that cannot be written fails no call, and is a problem until it is written', async () => {
  const { a } = await pair({}, raised(1));
  vi.spyOn(a.served.store, 'save').mockRejectedValueOnce(new Error('disk full'));
  await a.exchange.settled(idOf(0), { appEpoch: 0 });
  expect(a.served.problem).toBe('disk full');
  await a.exchange.recordLeads();
  expect(a.served.problem).toBeNull();
});

it('a peer without the mark names the versions that it has served, before the first release under that mark', async () => {
  const { a, b } = await pair({}, {});
  await a.served.rememberApps(FIRST, [[idOf(0), { appEpoch: 1, leak: LEAK }]]);
  a.wire.to = async (request) => ({ ...((await b.answer(request)) as object), found: [] });
  await a.peer.exchange();
  expect(a.peer.state).toBe('unreachable');
  a.wire.to = b.answer;
  await a.peer.exchange();
  await a.served.rememberApps(FIRST, [[idOf(1), { appEpoch: 1, leak: LEAK }]]);
  await a.exchange.settled(idOf(1), { appEpoch: 1, leakedAppEpoch: 0 });
  for (const app of [0, 1]) expect(a.served.leaks.get(idOf(app))?.versions).toContain(LOGGED);
  expect(b.served.leaks.size).toBe(0);
  await a.served.blockVersions(FIRST, [[idOf(0), { appEpoch: 9, leak: { appEpoch: 8, versions: [] } }]]);
  expect(a.served.recordOf(idOf(0))).toMatchObject({ appEpoch: 1, leak: { appEpoch: 0 } });
});

it('a peer refuses leaked keys before it searches, and searches again for a release that was under way', async () => {
  const { a, b } = await pair({}, {});
  b.wire.to = a.answer;
  await b.exchange.start();
  const knew: boolean[] = [];
  b.logs.versionsBeforeMark = async () =>
    knew.push(b.exchange.recordOf(idOf(0)).leak !== undefined) > 1
      ? [{ name: LOGGED, firstEpoch: 0, lastEpoch: 0 }]
      : [];
  await a.served.rememberApps(FIRST, [[idOf(0), { appEpoch: 1, leak: LEAK }]]);
  await a.peer.exchange();
  expect(knew).toEqual([true]);
  await expect.poll(() => a.served.leaks.get(idOf(0))?.versions, { timeout: 30_000 }).toContain(LOGGED);
}, 60_000);
