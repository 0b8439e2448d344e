import { once } from 'node:events';
import { createServer, get } from 'node:https';
import { text } from 'node:stream/consumers';
import { mutualTls } from '@dstack/sdk';
import { fails, same } from './check.mjs';

const STRANGER = 'ab'.repeat(20);

/** The application calls itself. */
export async function probe({ agentSocket, appId }) {
  const tls = await mutualTls({ endpoint: agentSocket });
  const servers = [];
  async function call({ serverAdmits, clientExpects }) {
    const server = createServer(({ socket }, response) => response.end(tls.peerOf(socket).app_id));
    servers.push(server);
    await once(tls.secure(server, [serverAdmits]).listen(0, '127.0.0.1'), 'listening');
    const request = get(`https://127.0.0.1:${server.address().port}`, tls.clientOptions([clientExpects]));
    const [response] = await once(request, 'response');
    return text(response);
  }
  try {
    same('the peer', await call({ serverAdmits: appId, clientExpects: appId }), appId);
    await fails('another server', () => call({ serverAdmits: appId, clientExpects: STRANGER }), /^PEER_REFUSED/);
    await fails('another client', () => call({ serverAdmits: STRANGER, clientExpects: appId }), /^(ECONNRESET|EPIPE)/);
  } finally {
    tls.close();
    for (const server of servers) server.close();
  }
}
