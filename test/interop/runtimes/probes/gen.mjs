import { createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { GuestAgent } from 'dstack-node/gen/dstack/guestagent/v1/guest_agent_pb.js';
import { hex, same } from './check.mjs';

export async function probe({ agentSocket, keyName, expectedKey }) {
  const nodeOptions = { socketPath: agentSocket };
  const transport = createConnectTransport({ baseUrl: 'http://localhost', httpVersion: '1.1', nodeOptions });
  const { key } = await createClient(GuestAgent, transport).getKey({ path: keyName });
  same('the key', hex(key), expectedKey);
}
