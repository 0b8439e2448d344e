import type { MessagePort } from 'node:worker_threads';
import { expect, it, vi } from 'vitest';
import { MainThread } from '../../../src/verifier/pool/main-thread.ts';
import type { FromThread } from '../../../src/verifier/pool/messages.ts';

it('keeps a genuine list for less than a second of either clock, and no other at all', async () => {
  const monotonic = vi.spyOn(performance, 'now').mockReturnValue(0);
  let edition = 0;
  const postMessage = (message: FromThread): void => {
    if (message.kind === 'question')
      main.receive(message.question, { of: 'published', body: Uint8Array.of(++edition) });
  };
  const main = new MainThread({ postMessage } as MessagePort);
  const listAt = async (now: number, isGenuine = true) => {
    const fetcher = main.certificatesFor('a', now);
    const [body] = await fetcher.fetch('http://a/list', 'crl');
    fetcher.judge?.('http://a/list', 'crl', isGenuine);
    return body;
  };
  expect([await listAt(100, false), await listAt(100), await listAt(100.9), await listAt(101)]).toEqual([1, 2, 2, 3]);
  expect(await listAt(50)).toBe(3);
  monotonic.mockReturnValue(1_000);
  expect(await listAt(50)).toBe(4);
});
