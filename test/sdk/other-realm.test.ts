import { expect, it, onTestFinished, vi } from 'vitest';
import type * as Sdk from '../../sdk/typescript/src/index.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import { loadInOtherRealm } from '../support/sdk/other-realm.ts';

const { DstackClient } = await loadInOtherRealm<typeof Sdk>('sdk/typescript/src/index.ts');

it('in another realm, the SDK says what to do about a missing socket', async () => {
  await expect(new DstackClient(agentDirectory().dstackSock).getKey('a')).rejects.toThrow(/^no socket at /);
});

it('in another realm, the SDK repeats a call that broke off', async () => {
  const agent = await startFakeServer();
  onTestFinished(agent.close);
  agent.respond = ({ socket }, response) =>
    void (agent.asked.length === 1 ? socket.destroy() : response.end('{"version":"1","rev":""}'));
  expect((await new DstackClient(agent.url).version()).version).toBe('1');
});

it('the SDK takes the bytes and the empty options of another realm', async () => {
  const client = new DstackClient((await startAgent()).directory.dstackSock);
  const warn = vi.spyOn(process, 'emitWarning');
  for (const bytes of [Uint8Array.of(1, 2), Buffer.of(1, 2)]) {
    expect((await client.answerChallenge(bytes)).attestation).not.toBe('');
    expect((await client.getQuote(bytes)).report_data).toMatch(/^010200/);
  }
  await Reflect.apply(client.version, client, [{}]);
  expect(warn).not.toHaveBeenCalled();
});
