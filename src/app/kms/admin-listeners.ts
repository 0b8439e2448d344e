import { isAdministrator } from '../../http/caller/admin-credentials.ts';
import { peerText } from '../../http/caller/caller.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { createGuessLimit } from '../../http/caller/guess-limit.ts';
import {
  type AdminConfig,
  type AdminTcpConfig,
  hasTokenHandover,
  isOpenToAll,
  MIN_TOKEN,
} from '../../kms/config/admin-config.ts';
import { readAdminTls } from '../../kms/config/admin-tls.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { type AdminDependencies, adminService } from '../../kms/handlers/admin.ts';
import { together, urls } from '../../http/served.ts';
import { administratorsOnly } from '../../http/administrators-only.ts';
import type { RequestHandler } from '../../http/connection.ts';
import type { Listener, ListenOptions } from '../../http/listen/listener.ts';
import { listenTcp } from '../../http/listen/tcp.ts';
import { listenTls, type TlsListener } from '../../http/listen/tls.ts';
import { listenUnix } from '../../http/listen/unix.ts';
import { asReplica, onlyFor } from '../../http/one-replica.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { htpasswdCheck } from '../../kms/handlers/htpasswd.ts';
import type { Log } from '../../lib/log/log.ts';
import { auditTo } from '../../http/call-log.ts';
import { ADMIN_MOUNTS } from '../../kms/handlers/mounts.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { peerCredentials } from '../../daemon/peer-credentials.ts';
import { auditAndCount } from '../../kms/handlers/release-audit.ts';
import type { KmsServices } from './services.ts';
import type { TlsIdentity } from '../../http/caller/tls-session.ts';

/** Every client that can connect is an administrator. */
const SOCKET_MODE = 0o600;

/**
 * A hash does not show that its token is too short, and a measured one cannot be replaced. So such a token can still
 * hand the root keys to a KMS that the policy lists, and nothing else.
 */
const HANDOVER_CALL = /^\/prpc\/(Admin\.)?(SetHandoverWindow|BindSession|GetKmsKey)$/;

export interface AdminListeners extends Pick<Listener, 'stop'> {
  /** Opens the port that waits for the root keys. Returns it if it shares the certificate of the main listener. */
  openWithKeys(identity: TlsIdentity, callers: Partial<ListenOptions>): Promise<TlsListener | null>;
}

/**
 * Opens the listeners of administrators. A socket that cannot be made is a warning: no KMS may fail to start for it.
 * @throws the system's error when the TCP port cannot be had
 */
export async function openAdminListeners(
  { socket, tcp }: AdminConfig,
  dependencies: AdminDependencies,
  { log, releaseMetrics, replica }: KmsServices,
): Promise<AdminListeners> {
  const served = together(adminService(dependencies), urls(openapiUrl('admin')));
  const anyCall = createRequestHandler({
    ...served,
    listener: 'admin',
    prpc: ADMIN_MOUNTS,
    // An administrator of a measured KMS may have no other way to its log.
    showCauses: true,
    // A browser adds the password it knows to requests of any page.
    browsers: { hosts: [], openPaths: [], hostAdvice: 'open the admin API by an IP address, or as localhost' },
    audit: auditAndCount(auditTo(log), served.releasing, releaseMetrics),
  });
  const handler = onlyFor(replica, anyCall);
  // Files are read now, so that a mistake in them does not wait for the end of onboarding.
  const options = {
    handler: asReplica(replica, tcp === null ? handler : guarded(tcp, handler, log)),
    trustedProxies: tcp?.trustedProxies,
    log,
  };
  const own = tcp?.tls && tcp.tls !== 'rpc' ? { ...readAdminTls(tcp.tls), askForCertificate: false } : null;
  const openPort = ({ address: host, port }: AdminTcpConfig): Promise<Listener> =>
    own === null ? listenTcp({ host, port }, options) : listenTls({ host, port }, own, options);
  let onTcp = tcp?.openBeforeKeys ? await openPort(tcp) : null;
  const onSocket = socket === null ? null : await openSocket(socket, asReplica(replica, handler), log);
  return {
    async openWithKeys(main, callers) {
      if (tcp === null || onTcp !== null) return null;
      const identity = { ...main, askForCertificate: hasTokenHandover({ socket, tcp }) };
      const shared =
        tcp.tls === 'rpc'
          ? await listenTls({ host: tcp.address, port: tcp.port }, identity, { ...callers, ...options })
          : null;
      onTcp = shared ?? (await openPort(tcp));
      return shared;
    },
    stop: async (graceMs) => void (await Promise.all([onSocket?.stop(graceMs), onTcp?.stop(graceMs)])),
  };
}

async function openSocket(path: string, handler: RequestHandler, log: Log): Promise<Listener | null> {
  try {
    return await listenUnix({ path, mode: SOCKET_MODE }, { handler, peerCredentials: peerCredentials(log) });
  } catch (error) {
    log.warn(
      { path, error: messageChain(error) },
      'no socket for administrators, so commands on this machine cannot reach the admin API. core.admin.socket names another place',
    );
    return null;
  }
}

function guarded(config: AdminTcpConfig, handler: RequestHandler, log: Log): RequestHandler {
  const { token, tokenHash, htpasswdFile } = config;
  if (isOpenToAll(config)) return handler;
  const credentials = { token, tokenHash, checkPassword: htpasswdFile === null ? null : htpasswdCheck(htpasswdFile) };
  const tokens = { ...credentials, checkPassword: null };
  const limited = createGuessLimit();
  return administratorsOnly(handler, {
    async isAdministrator(headers, { peer }, path) {
      // A long token never waits, so a guesser behind the same proxy locks out no administrator or replica that has one.
      if ((await isAdministrator(headers, tokens, MIN_TOKEN)) === true) return true;
      if ((headers.authorization ?? headers['x-admin-token']) === undefined) return false;
      return limited(rateLimitKey(peer), async () => {
        if (HANDOVER_CALL.test(path)) return isAdministrator(headers, credentials);
        if ((await isAdministrator(headers, tokens)) === true)
          log.warn(
            {},
            `the admin token has fewer than ${MIN_TOKEN} characters, so it can only hand the root keys over: let a KMS with a longer one join`,
          );
        return isAdministrator(headers, credentials, MIN_TOKEN);
      });
    },
    // A replica wants this proof before it parts with the token. The main port gives it to anybody, too.
    openTarget: hasTokenHandover({ socket: null, tcp: config }) ? '/prpc/GetSessionEvidence?json' : undefined,
    refused: ({ peer }) => log.warn({ peer: peerText(peer) }, 'a call to the admin API without valid credentials'),
  });
}
