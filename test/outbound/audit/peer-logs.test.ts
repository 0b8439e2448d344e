import { expect, it, vi } from 'vitest';
import type { LogCheckpoint } from '../../../src/kms/log-checkpoint.js';
import { metricsText } from '../../../src/metrics/metric.js';
import { type KnownLogs, PeerLogs } from '../../../src/outbound/audit/peer-logs.js';
import { auditKeys, root } from '../../support/kms/audit-log.js';

const URL_OF_PEER = 'https://kms-a.example';

const position = (count: number, head = 'aa', log = '01'): LogCheckpoint =>
  auditKeys.sign({ log: log.repeat(16), count, head: head.repeat(32), time: 1_800_000_000 });

/** Looks at a peer that shows one position after the other. */
async function watch(shown: readonly (LogCheckpoint | null)[], kept: readonly LogCheckpoint[] = []) {
  const said: string[] = [];
  const waiting = [...shown];
  let known: KnownLogs = { checkpoints: kept, broken: [] };
  const say =
    (level: string) =>
    (_fields: object, text: string): void =>
      void said.push(`${level}: ${text}`);
  const peers = new PeerLogs({
    peers: [URL_OF_PEER],
    root,
    ask: async () => waiting.shift() ?? null,
    memory: { load: async () => known, save: async (now) => void (known = now) },
    log: { info: say('info'), warn: say('warn'), error: say('error') },
  });
  await peers.start();
  while (waiting.length > 0) await peers.look();
  peers.close();
  return { said, saved: known.checkpoints, broken: metricsText(peers.metrics()).trimEnd().endsWith(' 1') };
}

it('a log that grows is fine, and its last position is kept', async () => {
  expect(await watch([position(10), null, position(10), position(1_011)])).toEqual({
    said: [],
    saved: [position(1_011)],
    broken: false,
  });
});

it.each([
  ['has fewer records', position(9)],
  ['has other records', position(10, 'bb')],
])('a log that %s than before is said loudly, and the proof is kept, also over a restart', async (_what, next) => {
  const cut = /^error: the audit log of https:\/\/kms-a\.example was cut or rewritten: it had 10 records/;
  for (const [shown, kept] of [
    [[position(10), next, position(50, 'cc')], []],
    [[next, position(50, 'cc')], [position(10)]],
  ] as const) {
    const { said, saved, broken } = await watch(shown, kept);
    expect(said).toEqual([expect.stringMatching(cut)]);
    expect({ saved, broken }).toEqual({ saved: [position(10)], broken: true });
  }
});

it('replicas behind one URL are no reason to warn', async () => {
  const other = position(3, 'aa', '02');
  const { said, saved } = await watch([position(10), other, other, position(11), other]);
  expect(said).toEqual([expect.stringMatching(/^info: .* another replica/)]);
  expect(saved).toHaveLength(2);
});

it('another log behind the same URL is said once', async () => {
  const other = position(3, 'aa', '02');
  const { said, saved } = await watch([position(10), other, other, other]);
  expect(said).toEqual([expect.stringMatching(/^warn: .* has begun another audit log; the last one had 10 records$/)]);
  expect(saved).toHaveLength(2);
});

it('a position that the root has not signed counts for nothing', async () => {
  const forged = { ...position(10), count: 5 };
  const { said, saved } = await watch([position(10), forged]);
  expect(said).toEqual([expect.stringContaining('no KMS of this root has signed')]);
  expect(saved).toEqual([position(10)]);
});

it('a KMS with two names whose answers overtake each other has not lost anything', async () => {
  const said: string[] = [];
  const say = (_fields: object, text: string): void => void said.push(text);
  let answerLate: (checkpoint: LogCheckpoint) => void = () => undefined;
  const late = new Promise<LogCheckpoint>((resolve) => (answerLate = resolve));
  const peers = new PeerLogs({
    peers: [URL_OF_PEER, 'https://kms.example'],
    root,
    ask: async (url) => (url === URL_OF_PEER ? late : position(11)),
    memory: { load: async () => ({ checkpoints: [], broken: [] }), save: async () => undefined },
    log: { info: say, warn: say, error: say },
  });
  const round = peers.look();
  await vi.waitFor(() => expect(peers.checkpoints).toEqual([position(11)]));
  answerLate(position(10));
  await round;
  expect([said, peers.checkpoints]).toEqual([[], [position(11)]]);
});
