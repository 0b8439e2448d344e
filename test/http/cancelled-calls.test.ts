import { connect } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { cancelCall, CANCELLATIONS } from '../../bench/soak/cancelled-call.ts';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import type { Shares, WatchShares } from '../../src/http/caller/shares.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { createRequestHandler } from '../../src/http/request-handler.ts';
import { fixture, KEY, placeOf } from '../support/http/fixture.ts';

const OUTCOMES = {
  succeeds: () => KEY,
  'gives a large answer': () => Buffer.alloc(2 ** 20),
  fails: () => Promise.reject(new Error('broken')),
};

async function listenerWith(handler: () => Buffer | Promise<Buffer>) {
  const budgets = new Map<string, Shares>();
  const watchShares: WatchShares = (resource, shares) => void budgets.set(resource, shares);
  const { options, audit } = fixture({ watchShares }, handler);
  const listener = await listenTcp(
    { host: '127.0.0.1', port: 0 },
    { handler: createRequestHandler(options), watchShares },
  );
  onTestFinished(() => listener.stop(0));
  const open = () => connect(placeOf(listener));
  return {
    audit,
    call: { open, method: KMS.method.getKey, prpcPath: '/prpc/GetKey', message: { name: 'a' } },
    inUse: () => [...budgets].flatMap(([name, { usage }]) => (usage.attested + usage.unattested > 0 ? [name] : [])),
  };
}

describe.each(CANCELLATIONS)(
  'a client of $protocol that $way leaves one record and no budget in use',
  (cancellation) => {
    it.each(Object.entries(OUTCOMES))('when the handler then %s', async (_, outcome) => {
      const [called, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const { audit, call, inUse } = await listenerWith(() => (called.resolve(), mayEnd.promise.then(outcome)));
      await cancelCall(cancellation, call, () => called.promise);
      // A client of HTTP/1.1 may close its side and still read, so the listener keeps that connection.
      const kept = cancellation.way === 'closes HTTP/1.1' ? ['connections'] : [];
      await expect.poll(inUse, { interval: 5 }).toEqual(['body_bytes', 'calls', ...kept]);
      mayEnd.resolve();
      await expect.poll(inUse, { interval: 5 }).toEqual([]);
      expect(audit).toHaveLength(1);
    });

    it('before its request is complete', async () => {
      const { audit, call, inUse } = await listenerWith(() => expect.unreachable());
      await cancelCall(cancellation, { ...call, isCutShort: true }, async () => {
        await expect.poll(inUse, { interval: 5 }).toContain('body_bytes');
      });
      await expect.poll(inUse, { interval: 5 }).toEqual([]);
      expect(audit).toMatchObject([{ code: 'INVALID_ARGUMENT' }]);
    });
  },
);
