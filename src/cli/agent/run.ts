import { createGuestAgentApp } from '../../app/agent/guest-agent.ts';
import { DEFAULT_CONFIG_FILES, parseAgentConfig } from '../../guest-agent/config/agent-config.ts';
import { chooseSecp256k1 } from '../../lib/crypto/secp256k1-choice.ts';
import { type ConfigDocument, readConfigFiles, sourceOf } from '../../lib/config/config-files.ts';
import { agentConfigErrors } from '../../app/config-errors.ts';
import { configReload } from '../../daemon/config-reload.ts';
import { rustLogLevel } from '../../daemon/rust-log.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService } from '../../daemon/service-process.ts';
import { keepHeapTrimmed } from '../../daemon/trim-heap.ts';
import { feedWatchdog } from '../../daemon/watchdog.ts';
import { startTracing } from '../../daemon/telemetry/tracing.ts';
import type { AgentListeners } from '../../app/agent/external-listener.ts';
import { curlOf, placeOf } from '../announcement.ts';
import { table } from '../table.ts';

/**
 * Runs the guest agent until it is stopped.
 * @param file configuration beside the default files, or null
 * @param watchdog whether to feed the watchdog of the service manager
 */
export async function runAgent(file: string | null, watchdog: boolean): Promise<void> {
  const service = becomeService('info');
  const { log, manager, metrics: processMetrics } = service;
  const read = (): ConfigDocument => readConfigFiles(file, DEFAULT_CONFIG_FILES);
  const check = (document: ConfigDocument) => parseAgentConfig(document.value, sourceOf(document));
  const started = read();
  const config = check(started);
  await chooseSecp256k1({ isSimulated: ['development', 'fixture'].includes(config.core.platform) });
  log.level = rustLogLevel(process.env['RUST_LOG']) ?? config.logLevel;
  for (const mistake of agentConfigErrors(config, started)) log.warn({}, `mistake in the configuration: ${mistake}`);
  const { sockets } = manager;
  const onServing = (listeners: AgentListeners): void => service.announce(servingLines(listeners));
  const app = createGuestAgentApp(config, { log, processMetrics, environment: process.env, sockets, onServing });
  const live = { 'default.log_level': ({ logLevel }: typeof config) => void (log.level = logLevel) };
  const reload = configReload({ log, started, read, check, live });
  const stopTracing = await startTracing('dstack-agent', log);
  keepHeapTrimmed();
  await serve(service, {
    async start() {
      const { internal } = await app.start();
      if (watchdog) feedWatchdog(manager, internal?.address, log);
    },
    stop: (graceMs) => app.stop(graceMs).finally(stopTracing),
    reload,
    ended: app.ended,
  });
}

function servingLines({ internal, internalV0, sockets, external, guestApi }: AgentListeners): string[] {
  const named = [
    ['applications', internal],
    ['clients of tappd', internalV0],
    ...sockets.map((socket) => ['with fewer rights', socket] as const),
    ['verifiers and browsers', external],
    ['the host', guestApi],
  ] as const;
  return [
    'Serving the guest agent',
    ...table(named.flatMap(([callers, listener]) => (listener === null ? [] : [[callers, placeOf(listener.address)]]))),
    ...(internal === null || internal.address.kind === 'vsock'
      ? []
      : ['In another terminal, ask which application it runs:', `  ${curlOf(internal.address, '/Info')}`]),
  ];
}
