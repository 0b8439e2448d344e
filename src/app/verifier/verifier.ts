import { ServerMetrics } from '../../daemon/telemetry/server-metrics.ts';
import { auditTo } from '../../http/call-log.ts';
import { loadConnectLibrary } from '../../http/connect/handler.ts';
import type { Listener } from '../../http/listen/listener.ts';
import { listenTcp } from '../../http/listen/tcp.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { metricsUrl } from '../../http/rest/metrics-url.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { together, urls } from '../../http/served.ts';
import { ListenError } from '../../lib/errors/listen-error.ts';
import { appVersionHeader, buildVersion } from '../../lib/files/build-version.ts';
import { SILENT } from '../../lib/log/log.ts';
import { metricsText } from '../../lib/metrics/metric.ts';
import type { VerifierConfig } from '../../verifier/config/verifier-config.ts';
import { processExposition } from '../../verifier/handlers/process-exposition.ts';
import { VERIFIER_MOUNTS, verifierService } from '../../verifier/handlers/verifier.ts';
import { createVerifierServices, type VerifierOverrides, verifierTurns } from './services.ts';

/** Milliseconds that a call has beside the download of an image. Several collateral services may fail in that time. */
const VERIFY_MS = 60_000;

/**
 * Starts the Verifier service. `stop` of the result also ends its downloads.
 * @throws ConfigError, CollateralError for a file that the configuration names; ListenError. Nothing is left running.
 */
export async function startVerifier(config: VerifierConfig, overrides: VerifierOverrides = {}): Promise<Listener> {
  const { log = SILENT, processMetrics = () => [] } = overrides;
  const { address: host, port, peerShare, trustedProxies } = config;
  const build = buildVersion();
  const services = createVerifierServices(config, overrides);
  const server = new ServerMetrics('verifier', build);
  const text = async (): Promise<string> =>
    metricsText([...services.metrics(), ...processMetrics(), ...server.metrics()]) + (await processExposition());
  const more = urls(openapiUrl('verifier'), ...(config.metricsEnabled ? [metricsUrl({ text })] : []));
  const { watchShares } = server;
  try {
    const handler = createRequestHandler({
      ...together(verifierService(services), more),
      listener: 'verifier',
      prpc: VERIFIER_MOUNTS,
      audit: server.counting(auditTo(log)),
      watchShares,
      limits: { peerShare, callMs: config.imageDownloadTimeoutSecs * 1000 + VERIFY_MS },
      inTurn: verifierTurns(),
      headers: { 'X-App-Version': appVersionHeader(build) },
    });
    await Promise.all([services.start(), loadConnectLibrary()]);
    const listener = await listenTcp(
      { host, port },
      { handler, limits: { peerShare }, trustedProxies, log, watchShares },
    );
    log.info({ address: listener.address }, 'serving the Verifier over plain HTTP');
    return { address: listener.address, stop: (graceMs) => listener.stop(graceMs).finally(() => services.close()) };
  } catch (error) {
    await services.close();
    if (error instanceof Error && 'code' in error && error.code === 'EADDRINUSE')
      throw new ListenError('ADDRESS_IN_USE', `port ${port} of ${host} is in use: choose another with --port`);
    throw error;
  }
}
