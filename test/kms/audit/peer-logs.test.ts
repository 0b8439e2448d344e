import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { LogCheckpoint } from '../../../src/kms/audit/log-checkpoint.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { metricsText } from '../../../src/lib/metrics/metric.ts';
import { checkpointFile } from '../../../src/kms/audit/checkpoint-file.ts';
import type { KnownLogs } from '../../../src/kms/audit/peer-alarms.ts';
import { PeerLogs } from '../../../src/kms/audit/peer-logs.ts';
import { auditKeys, newDirectory, root } from '../../support/kms/audit-log.ts';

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
  await peers.load();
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

it('a log that gave way to another counts as broken, and the new one gets no confirmation, also over a restart', async () => {
  const directory = newDirectory(onTestFinished);
  const run = async (shown: LogCheckpoint, options: object = {}) => {
    const said: string[] = [];
    const log = { ...SILENT, error: (_: object, text: string) => void said.push(text) };
    const memory = checkpointFile(directory);
    const peers = new PeerLogs({
      peers: [URL_OF_PEER],
      root,
      ask: async () => shown,
      memory,
      log,
      ...options,
    });
    await peers.load();
    await peers.look();
    peers.close();
    return { said, shown: peers.checkpoints, broken: metricsText(peers.metrics()).trimEnd().endsWith(' 1') };
  };
  const other = position(3, 'aa', '02');
  await run(position(10));
  const said = [expect.stringMatching(/has begun another audit log; the last one had 10 records$/)];
  expect(await run(other)).toEqual({ said, shown: [position(10)], broken: true });
  expect(await run(other)).toEqual({ said: [], shown: [position(10)], broken: true });

  // Operators of 0.3 clear the alarm by this edit.
  const file = join(directory, 'peers.json');
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), replaced: [] }));
  expect(await run(other)).toEqual({ said: [], shown: [position(10), other], broken: false });
  expect(await run(position(3, 'aa', '03'), { logsAreTemporary: true })).toMatchObject({ said: [], broken: false });
});

it('a replica that was only away from behind a load balancer is not lost, nor is one that leaves it later', async () => {
  const [other, third] = [position(3, 'aa', '02'), position(3, 'aa', '03')];
  const times = (checkpoint: LogCheckpoint) => Array.from({ length: 25 }, () => checkpoint);
  expect(await watch([position(10), ...times(other), position(9)])).toMatchObject({ broken: true });
  const { saved, broken } = await watch([position(10), ...times(other), position(11), ...times(third)]);
  expect([saved.length, broken]).toEqual([3, false]);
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

it('a cleared alarm about a cut log stays cleared, unless that cannot be stored, and the log is watched again', async () => {
  let [shown, isFull] = [position(10), false];
  const file = checkpointFile(newDirectory(onTestFinished));
  const save = (known: KnownLogs) => (isFull ? Promise.reject(new Error('ENOSPC')) : file.save(known));
  const memory = { ...file, save };
  const peers = new PeerLogs({ peers: [URL_OF_PEER], root, ask: async () => shown, memory, log: SILENT });
  const alarmsAt = async (count: number) => {
    shown = position(count);
    await peers.look();
    return peers.list();
  };
  await alarmsAt(10);
  expect(await alarmsAt(5)).toMatchObject([{ log: shown.log, url: URL_OF_PEER, records: 10, replacedBy: '' }]);
  isFull = true;
  await expect(peers.clear(shown.log)).rejects.toThrow('ENOSPC');
  expect(await peers.list()).toHaveLength(1);
  isFull = false;
  await peers.clear(shown.log);
  expect(await file.load()).toMatchObject({ broken: [], checkpoints: [] });
  expect(await alarmsAt(5)).toEqual([]);
  expect(await alarmsAt(4)).toMatchObject([{ records: 5 }]);
});
