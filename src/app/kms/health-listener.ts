import { auditTo } from '../../http/call-log.ts';
import { listenTcp } from '../../http/listen/tcp.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import { urls } from '../../http/served.ts';
import { readyUrl } from '../../kms/handlers/ready-url.ts';
import type { KmsServices } from './services.ts';

/**
 * Opens `rpc.health_port`, if it is set, for probes that have neither TLS 1.3 nor the PROXY protocol. It stays open in
 * both modes, and until the main listener has stopped.
 * @throws the system's error when the port cannot be had
 */
export async function openHealthListener({ config, readiness, log, closeToo }: KmsServices): Promise<void> {
  const { address: host, healthPort: port } = config.rpc;
  if (port === null) return;
  const served = urls(
    healthRoute(),
    readyUrl(() => readiness.report()),
  );
  const handler = createRequestHandler({
    ...served,
    listener: 'health',
    prpc: [],
    connect: false,
    audit: auditTo(log),
  });
  const listener = await listenTcp({ host, port }, { handler, log });
  closeToo(() => listener.stop(0));
}
