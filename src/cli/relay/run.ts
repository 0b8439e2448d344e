import { type Relay, startRelay } from './relay.ts';
import type { ProxyAddress } from '../../lib/config/proxy-address.ts';
import { loadNative } from '../../native/loader.ts';
import { listenOnVsock } from '../../native/vsock.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService } from '../../daemon/service-process.ts';
import { placeOf } from '../announcement.ts';

export interface RelayCommandOptions {
  readonly allow: readonly string[];
  readonly listen: ProxyAddress;
  readonly maxConnections: number;
  readonly logLevel: string;
}

/** Runs the relay until it is stopped. */
export async function runRelay({ allow, listen, maxConnections, logLevel }: RelayCommandOptions): Promise<void> {
  const service = becomeService(logLevel);
  const { log } = service;
  let relay: Relay | null = null;
  await serve(service, {
    async start() {
      relay = await startRelay({
        address: listen,
        allowed: new Set(allow),
        maxConnections,
        openVsock: (request, accepted) => listenOnVsock(loadNative(), request, accepted),
        log,
      });
      const { kind } = listen;
      log.info({ kind, port: kind === 'unix' ? null : listen.port, allowed: allow }, 'serving');
      service.announce([
        `Serving the relay at ${placeOf(listen)}`,
        `An enclave that has it as its proxy can reach only ${allow.join(', ')}`,
      ]);
    },
    async stop() {
      await relay?.stop();
    },
  });
}
