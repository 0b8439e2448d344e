import type { AgentConfig } from '../../guest-agent/config/agent-config.js';
import { messageChain } from '../../lib/errors/base.js';
import { guestApiService } from '../../guest-agent/handlers/guest-api.js';
import { together, urls } from '../../http/rpcs.js';
import type { Audit } from '../../http/audit-record.js';
import type { Listener } from '../../http/listen/listener.js';
import { createRequestHandler } from '../../http/request-handler.js';
import type { AgentServices } from './services.js';
import { listenCleartext, type Transports } from './listen-cleartext.js';
import type { Log } from '../../lib/log/log.js';
import { GUEST_API_MOUNTS } from '../../guest-agent/handlers/mounts.js';
import { openapiUrl } from '../../http/rest/openapi-url.js';

export interface HostListenerInputs extends Transports {
  readonly config: AgentConfig;
  readonly services: AgentServices;
  readonly audit: Audit;
  readonly log: Log;
}

/**
 * Opens the listener for the host of the machine. Its default address is used only where a VMM asks: an enclave's own
 * programs may want that port, and a simulated machine has no host. If the machine cannot listen there, it serves
 * applications without it.
 * @throws as `listenCleartext` for a configured address
 */
export async function openHostListener(inputs: HostListenerInputs): Promise<Listener | null> {
  const { config, services, audit, log } = inputs;
  const place = config.guestApi;
  if (place === null || (!place.required && !services.hasVmm)) return null;
  const handler = createRequestHandler({
    ...together(guestApiService(services.guestApi), urls(openapiUrl('guest-api'))),
    listener: 'guest-api',
    prpc: GUEST_API_MOUNTS,
    audit,
    headers: { Server: config.ident },
    showCauses: true,
  });
  try {
    return await listenCleartext(place, { handler }, inputs);
  } catch (error) {
    if (place.required) throw error;
    log.warn({ error: messageChain(error) }, 'the host cannot ask this machine anything, nor have it shut down');
    return null;
  }
}
