// Many calls at once, in each SDK. The blocking ones have 2,000 threads.
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import { AT_ONCE, callSdk, type SdkCall, SDKS } from '../support/sdk/three-sdks.ts';

const KEY = JSON.stringify({ key: '66'.repeat(32), signature_chain: [] });

const many = (length: number, socket: string, call: string, timeoutMs = 30_000): SdkCall[] =>
  Array.from({ length }, (_, index) => ({ socket, call, arguments: [`user/${index}`], timeoutMs }));
const distinct = (outcomes: readonly { code: string; text: string }[]): string[] => [
  ...new Set(outcomes.map(({ code, text }) => (code === 'OK' ? code : `${code}: ${text}`))),
];

async function fakeAgent() {
  const socket = agentDirectory().dstackSock;
  const agent = await startFakeServer(socket);
  onTestFinished(agent.close);
  return { socket, agent };
}

describe.each(SDKS)('the SDK for %s', { timeout: 300_000 }, (sdk) => {
  it('gets 20,000 keys at once under a limit of 1,024 open files', async (context) => {
    const socket = (await startAgent()).directory.dstackSock;
    const limited = ['sh', '-c', 'ulimit -n 1024 && exec "$@"', 'sh', ...AT_ONCE];
    const { outcomes } = await callSdk(context, sdk, many(20_000, socket, 'getKey'), limited);
    expect(distinct(outcomes)).toEqual(['OK']);
    expect(new Set(outcomes.map(({ text }) => text)).size).toBe(20_000);
    for (const index of [0, 12_345, 19_999])
      expect(outcomes[index]?.text).toBe(hex(await new DstackClient(socket).getKey(`user/${index}`)));
  });

  it('gets a key while 100 calls wait for evidence, of which 16 are at the agent', async (context) => {
    const { socket, agent } = await fakeAgent();
    const [isFull, hasKey] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let [held, most] = [0, 0];
    agent.respond = async ({ url }, response, body) => {
      if (url === '/GetKey') {
        await isFull.promise;
        await delay(200);
        response.end(KEY);
        return hasKey.resolve();
      }
      most = Math.max(most, ++held);
      if (held === 16) isFull.resolve();
      await hasKey.promise;
      held--;
      response.end(JSON.stringify({ attestation: JSON.parse(body).report_data.padEnd(128, '0') }));
    };
    const calls = [...many(100, socket, 'attest'), ...many(1, socket, 'getKey')];
    expect([distinct((await callSdk(context, sdk, calls, AT_ONCE)).outcomes), most]).toEqual([['OK'], 16]);
  });

  it('lets a burst take longer than the timeout while the agent answers quickly', async (context) => {
    const { socket, agent } = await fakeAgent();
    agent.respond = (_, response) => void setTimeout(() => response.end(KEY), 100);
    const { outcomes } = await callSdk(context, sdk, many(16 * 50, socket, 'getKey', 4_000), AT_ONCE);
    expect(distinct(outcomes)).toEqual(['OK']);
  });

  it.for([
    ['never', null],
    ['slowly', 1_100],
  ] as const)('ends the waiting calls of a burst if the agent answers %s', async ([, afterMs], context) => {
    const { socket, agent } = await fakeAgent();
    let asked = 0;
    agent.respond = (_, response) => {
      asked++;
      if (afterMs !== null) setTimeout(() => response.end(KEY), afterMs);
    };
    const { outcomes } = await callSdk(context, sdk, many(1_000, socket, 'getKey', 2_000), AT_ONCE);
    expect(distinct(outcomes).filter((outcome) => outcome !== 'OK')).toEqual([expect.stringMatching(/^TIMEOUT: /)]);
    // A call that has some milliseconds left may still reach a silent agent.
    if (afterMs !== null) expect(asked).toBeLessThan(500);
  });
});
