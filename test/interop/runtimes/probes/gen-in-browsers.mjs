import { createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-web';
import { GuestAgent } from 'dstack-node/gen/dstack/guestagent/v1/guest_agent_pb';
import { hex, same } from './check.mjs';

export async function probe({ applicationUrl, keyName, expectedKey }) {
  const transport = createConnectTransport({ baseUrl: applicationUrl });
  const { key } = await createClient(GuestAgent, transport).getKey({ path: keyName });
  same('the key', hex(key), expectedKey);
}
