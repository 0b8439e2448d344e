import { readAdminTls } from '../../kms/config/admin-tls.js';
import { type KmsDependencies, readOnlyService } from '../../kms/handlers/kms.js';
import { READ_ONLY_MOUNTS } from '../../kms/handlers/mounts.js';
import { auditTo } from '../../http/call-log.js';
import { listenTcp } from '../../http/listen/tcp.js';
import { listenTls, type TlsIdentity, type TlsListener } from '../../http/listen/tls.js';
import { createRequestHandler } from '../../http/request-handler.js';
import { senderTurns } from '../../lib/async/sender-turns.js';
import type { KmsServices } from './services.js';

/** Opens the read-only listener, if there is one. Returns it if it shares the certificate of the main listener. */
export async function openReadOnlyListener(
  { config, log, closeToo }: KmsServices,
  main: TlsIdentity,
  decisions: () => KmsDependencies,
): Promise<TlsListener | null> {
  if (config.readOnly === null) return null;
  const { address: host, port, tls, trustedProxies } = config.readOnly;
  const handler = createRequestHandler({ ...readOnlyService(decisions), prpc: READ_ONLY_MOUNTS, audit: auditTo(log) });
  const options = { handler, trustedProxies, log, inTurn: senderTurns(0) };
  const identity = tls && { ...(tls === 'rpc' ? main : readAdminTls(tls, 'read-only')), askForCertificate: false };
  const secure = identity && (await listenTls({ host, port }, identity, options));
  const listener = secure ?? (await listenTcp({ host, port }, options));
  closeToo(() => listener.stop(1_000));
  return tls === 'rpc' ? secure : null;
}
