import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { createKmsCall } from '../../src/client/kms-call.ts';
import { startKms } from '../support/bin/kms.ts';
import { verifier } from '../support/running-agent.ts';
import { startTestKms } from '../support/test-kms.ts';
import { refusedWith } from '../support/refused-with.ts';

/** Leads to a KMS, but breaks the first `broken` connections. */
async function relay(broken: number): Promise<{ readonly url: string; readonly seen: () => number }> {
  const kms = await startTestKms({ evidence: null });
  onTestFinished(kms.stop);
  let seen = 0;
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    if (++seen <= broken) return void socket.once('data', () => socket.destroy());
    pipeline(socket, connect(Number(new URL(kms.url).port), '127.0.0.1'), socket, () => undefined);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  return { url: `https://localhost:${(server.address() as AddressInfo).port}`, seen: () => seen };
}

function outcomeOf(url: string, check = async (): Promise<null> => null): Promise<string> {
  const evidence = { attest: () => Promise.reject(new Error('not needed')) };
  const random = (length: number): Uint8Array => new Uint8Array(length);
  const call = createKmsCall({ url, evidence, verifier, appraisal: STRICT_POLICY, random });
  const session = { trust: { rootPem: null, check }, client: null, bind: false };
  return call('GetTempCaCert', {}, session, AbortSignal.timeout(10_000)).then(
    () => 'answered',
    (error: { code: string }) => error.code,
  );
}

it.each([
  [1, 'answered'],
  [2, 'KMS_UNREACHABLE'],
])('a call is made again once when its connection breaks: %i broken', async (broken, outcome) => {
  const { url, seen } = await relay(broken);
  expect([await outcomeOf(url), seen()]).toEqual([outcome, 2]);
});

it('a call is answered although session tickets of TLS wait unread when it is sent', async () => {
  const kms = await startKms();
  // The KMS, another process, sends them while this one is busy.
  const check = async (): Promise<null> => {
    await setImmediate();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
    return null;
  };
  expect(await outcomeOf(`https://localhost:${kms.port}`, check)).toBe('answered');
});

it.each(['https://', 'https://127.0.0.1:65536'])('no call is made to %s', (url) => {
  expect(() => outcomeOf(url)).toThrow(refusedWith('CONFIG_INVALID', 'has no valid host or port'));
});
