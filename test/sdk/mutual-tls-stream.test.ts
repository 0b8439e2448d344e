// How mutualTls finds the agent, and what it makes of the agent's answers.
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { DstackError, mutualTls, type MutualTlsOptions } from '../../sdk/typescript/src/index.ts';
import { readStream } from '../../sdk/typescript/src/workload-api.ts';
import { startAgent } from '../support/running-agent.ts';
import {
  CA,
  frame,
  newSvid,
  ORDERS,
  PAYMENTS,
  scratchFolder,
  serveOnSocket,
  spiffeIdOf,
  SvidAgent,
} from '../support/sdk/svid-agent.ts';
import { until } from '../support/sdk/tls-protocols.ts';

const { fields } = newSvid(PAYMENTS);
const withFields = (change: object): Buffer => frame({ svids: [{ ...fields, ...change }] });
const agentOf = (appId: string, name?: string): Promise<string> =>
  serveOnSocket(new SvidAgent().send(newSvid(appId)).listener, name);

async function identity(options?: MutualTlsOptions): Promise<string> {
  const tls = await mutualTls(options);
  tls.close();
  return tls.spiffe_id;
}

describe('mutualTls finds the agent', () => {
  it('by its option, then by SPIFFE_ENDPOINT_SOCKET, then as every client does', async () => {
    const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    const [payments, orders] = [await agentOf(PAYMENTS), await agentOf(ORDERS, 'an agent.sock')];
    vi.stubEnv('DSTACK_SIMULATOR_ENDPOINT', payments);
    expect(await identity()).toBe(spiffeIdOf(PAYMENTS));
    vi.stubEnv('SPIFFE_ENDPOINT_SOCKET', `unix:${payments}`);
    expect(await identity({ endpoint: orders })).toBe(spiffeIdOf(ORDERS));
    expect(await identity()).toBe(spiffeIdOf(PAYMENTS));
    expect(warning).not.toHaveBeenCalled();
    vi.stubEnv('SPIFFE_ENDPOINT_SOCKET', `unix://${pathToFileURL(orders).pathname}`);
    expect(await identity()).toBe(spiffeIdOf(ORDERS));
    expect(warning.mock.calls[0]?.[0]).toContain('ignores DSTACK_SIMULATOR_ENDPOINT');
  });

  it.each(['agent.sock', 'unix://host/agent.sock', 'unix:///%', 'unix:///%ff'])('not at %s', async (uri) => {
    vi.stubEnv('SPIFFE_ENDPOINT_SOCKET', uri);
    await expect(identity()).rejects.toThrow('SPIFFE_ENDPOINT_SOCKET is no address');
  });
});

describe('the first call', () => {
  it('waits for an agent that is not ready', async () => {
    const agent = new SvidAgent().refuse('unavailable');
    const listener = vi.fn(agent.listener);
    const started = identity({ endpoint: await serveOnSocket(listener) });
    await until(() => listener.mock.calls.length > 1);
    agent.send(newSvid(PAYMENTS));
    expect(await started).toBe(spiffeIdOf(PAYMENTS));
  });

  it('gives the last reason when its time is over', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    try {
      const listener = vi.fn(new SvidAgent().send(newSvid(PAYMENTS, { lifetime: -5 })).listener);
      const failure = identity({ endpoint: await serveOnSocket(listener), timeoutMs: 3_600_000 }).catch(String);
      await until(() => listener.mock.calls.length > 1 || void vi.advanceTimersByTime(100));
      vi.advanceTimersByTime(3_600_000);
      expect(await failure).toContain('compare the clocks');
    } finally {
      vi.useRealTimers();
    }
    const endpoint = await serveOnSocket(() => {});
    await expect(identity({ endpoint, timeoutMs: 20 })).rejects.toMatchObject({ code: 'TIMEOUT' });
  });

  it("says what to use under upstream's agent, which has no such path", async () => {
    const endpoint = await serveOnSocket((_, response) => response.writeHead(404).end('<!DOCTYPE html>'));
    const message = expect.stringMatching(/Beside upstream's agent, add the service dstack-agent.*agent-container\.md/);
    await expect(identity({ endpoint })).rejects.toMatchObject({ code: 'REFUSED', message });
  });

  it('says that a socket is missing, or that the keys are from no KMS', async () => {
    const missing = identity({ endpoint: join(scratchFolder(), 'none.sock') });
    await expect(missing).rejects.toMatchObject({ code: 'UNREACHABLE', message: expect.stringContaining('no socket') });
    const { directory } = await startAgent();
    await expect(identity({ endpoint: directory.dstackSock })).rejects.toMatchObject({ code: 'UNSUPPORTED_PLATFORM' });
  });
});

describe('the decoder of the stream', () => {
  async function decode(chunks: readonly Uint8Array[]): Promise<{ ids: string[]; error: unknown }> {
    const ids: string[] = [];
    try {
      for await (const { appId } of readStream(Readable.from(chunks))) ids.push(appId);
    } catch (error) {
      return { ids, error };
    }
    return { ids, error: null };
  }

  it.each([
    ['a length of 4 GiB', Buffer.of(0, 255, 255, 255, 255)],
    ['a compressed message', frame({ svids: [fields] }, 1)],
    ['broken JSON', frame(`{"x509SvidKey": ${fields.x509SvidKey}`)],
    ['no SVID', frame(null)],
    ['no bundle, for which Node would trust its own CAs', withFields({ bundle: '' })],
    ['a bundle without bytes', withFields({ bundle: '====' })],
    ['65 CAs', withFields({ bundle: Buffer.concat(Array(65).fill(CA.certificate)).toString('base64') })],
    ['a byte after the CA', withFields({ bundle: Buffer.from([...CA.certificate, 0]).toString('base64') })],
    ['PEM in place of DER', withFields({ bundle: btoa(newSvid(ORDERS).pem.ca) })],
    ['a CA in place of the SVID', withFields({ x509Svid: fields.bundle })],
    ['another key', withFields({ x509Svid: newSvid(PAYMENTS).fields.x509Svid })],
  ])('refuses %s, and does not quote the key', async (_name, bytes) => {
    const { ids, error } = await decode([bytes]);
    expect([ids, error]).toMatchObject([[], { code: 'INVALID_ANSWER' }]);
    expect(inspect(error)).not.toContain(fields.x509SvidKey.slice(0, 8));
  });

  it('reads the same messages wherever the stream is cut', async () => {
    const end = frame({ error: { code: 'permission_denied' } }, 2);
    const stream = Buffer.concat([withFields({}), withFields(newSvid(ORDERS).fields), end]);
    const property = fc.property(fc.array(fc.nat(stream.length)), async (cuts) => {
      const starts = [0, ...cuts.toSorted((a, b) => a - b)];
      const chunks = starts.map((start, index) => stream.subarray(start, starts[index + 1]));
      expect(await decode(chunks)).toMatchObject({ ids: [PAYMENTS, ORDERS], error: { code: 'MEASUREMENT_NOT_FOUND' } });
    });
    await fc.assert(property, { seed: 1, numRuns: 30 });
  });

  it('ends every changed stream with an error of its own', async () => {
    const changed = (bytes: Buffer): fc.Arbitrary<Buffer> =>
      fc
        .array(fc.tuple(fc.nat(bytes.length - 1), fc.nat(2), fc.uint8Array({ maxLength: 2 })), { maxLength: 3 })
        .map((edits) =>
          edits.reduce(
            (result, [at, removed, added]) =>
              Buffer.concat([result.subarray(0, at), added, result.subarray(at + removed)]),
            bytes,
          ),
        );
    const streams = fc.oneof(
      changed(withFields({})),
      ...Object.entries(fields).map(([name, value]) =>
        changed(Buffer.from(value, 'base64')).map((der) => withFields({ [name]: der.toString('base64') })),
      ),
      fc.tuple(fc.jsonValue(), fc.nat(3)).map(([value, flags]) => frame({ svids: value, error: value }, flags)),
    );
    const property = fc.property(streams, async (bytes) => {
      expect((await decode([bytes])).error).toBeInstanceOf(DstackError);
    });
    await fc.assert(property, { seed: 1, numRuns: 600 });
  });
});
