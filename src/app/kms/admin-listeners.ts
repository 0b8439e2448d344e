import { isAdministrator } from '../../caller/admin-credentials.js';
import { peerText } from '../../caller/caller.js';
import { type AdminConfig, type AdminTcpConfig, isOpenToAll } from '../../config/admin-config.js';
import { messageChain } from '../../errors/base.js';
import { type AdminDependencies, adminService } from '../../handlers/admin.js';
import { together, urls } from '../../handlers/rpcs.js';
import { administratorsOnly } from '../../http/administrators-only.js';
import type { RequestHandler } from '../../http/connection.js';
import type { Listener } from '../../http/listen/listener.js';
import { listenTcp } from '../../http/listen/tcp.js';
import { listenUnix } from '../../http/listen/unix.js';
import { createRequestHandler } from '../../http/request-handler.js';
import { htpasswdCheck } from '../../outbound/htpasswd.js';
import type { Log } from '../../log/log.js';
import { auditTo } from '../../http/call-log.js';
import { ADMIN_MOUNTS } from '../../handlers/mounts.js';
import { openapiUrl } from '../../handlers/plain/openapi-url.js';
import { peerCredentials } from '../peer-credentials.js';

/** Every client that can connect is an administrator. */
const SOCKET_MODE = 0o600;

/**
 * Opens the listeners of administrators. A socket that cannot be made is a warning: no KMS may fail to start for it.
 * @throws the system's error when the TCP port cannot be had
 */
export async function openAdminListeners(
  { socket, tcp }: AdminConfig,
  dependencies: AdminDependencies,
  log: Log,
): Promise<readonly Listener[]> {
  const handler = createRequestHandler({
    ...together(adminService(dependencies), urls(openapiUrl('admin'))),
    prpc: ADMIN_MOUNTS,
    // A browser adds the password it knows to requests of any page.
    browsers: { hosts: [], openPaths: [], hostAdvice: 'open the admin API by an IP address, or as localhost' },
    audit: auditTo(log),
  });
  const onSocket = socket === null ? null : await openSocket(socket, handler, log);
  try {
    const onTcp = tcp === null ? null : await openTcp(tcp, handler, log);
    return [onSocket, onTcp].filter((listener) => listener !== null);
  } catch (error) {
    await onSocket?.stop(0);
    throw error;
  }
}

async function openSocket(path: string, handler: RequestHandler, log: Log): Promise<Listener | null> {
  try {
    return await listenUnix({ path, mode: SOCKET_MODE }, { handler, peerCredentials: peerCredentials(log) });
  } catch (error) {
    log.warn(
      { path, error: messageChain(error) },
      'no socket for administrators: `dstack kms status` and its like do not work. core.admin.socket names another place',
    );
    return null;
  }
}

async function openTcp(config: AdminTcpConfig, handler: RequestHandler, log: Log): Promise<Listener> {
  const { address, port, token, htpasswdFile } = config;
  const place = { host: address, port };
  if (isOpenToAll(config)) {
    log.warn({}, 'core.admin.insecure_no_auth = true: whoever reaches the admin port is an administrator');
    return listenTcp(place, { handler });
  }
  const credentials = { token, checkPassword: htpasswdFile === null ? null : htpasswdCheck(htpasswdFile) };
  const guarded = administratorsOnly(handler, {
    isAdministrator: (headers) => isAdministrator(headers, credentials),
    refused: ({ peer }) => log.warn({ peer: peerText(peer) }, 'a call to the admin API without valid credentials'),
  });
  return listenTcp(place, { handler: guarded });
}
