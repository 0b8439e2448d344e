// A unit test, which needs no agent and no certificate. It names the caller itself.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { Stamper } from './stamp-pb.ts';
import { stamper } from './stamper.ts';

await test('stamps a text, and says for whom', async (context) => {
  const caller = {
    app_id: 'a1'.repeat(20),
    spiffe_id: `spiffe://example.test/app/${'a1'.repeat(20)}`,
    compose_hash: 'c2'.repeat(32),
  };
  const lines: string[] = [];
  const handler = stamper({ peerOf: () => caller }, Buffer.from('Jefe'), (line) => lines.push(line));
  const server = createServer(handler).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  const baseUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = createClient(Stamper, createConnectTransport({ baseUrl, httpVersion: '1.1' }));

  // Test case 2 of RFC 4231.
  const { stamp } = await client.stamp({ text: 'what do ya want for nothing?' });
  assert.equal(Buffer.from(stamp).toString('hex'), '5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843');
  assert.deepEqual(lines, [`stamped for ${caller.spiffe_id}`]);
});
