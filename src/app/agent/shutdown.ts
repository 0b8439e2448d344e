import { messageChain } from '../../lib/errors/base.js';
import type { Machine } from '../../guest-agent/machine.js';
import { createShutdown } from '../../guest-agent/shutdown.js';
import { vsockConnector } from '../../native/vsock-connector.js';
import type { NotifyHost } from '../../guest-agent/machine/host-api.js';
import type { Log } from '../../lib/log/log.js';

export interface MachineControlOptions extends Pick<Machine, 'powerOff'> {
  /** `host_api_url` of the system configuration; "" for none. */
  readonly hostApiUrl: string;
  /** The machine is an ordinary one that plays a confidential one: it stays on. */
  readonly simulated: boolean;
  readonly log: Log;
}

/** Powers this machine off when its host asks for it. */
export function shutdownOf({ hostApiUrl, simulated, powerOff, log }: MachineControlOptions): () => void {
  return createShutdown({
    notifyHost: notifierOf(hostApiUrl, log),
    powerOff: simulated ? async () => log.warn({}, 'asked to power off: a simulated machine stays on') : powerOff,
    onFailure: (error) => log.error({ error: messageChain(error) }, 'the machine could not be powered off'),
  });
}

/** Notices are a courtesy: a host that does not take them changes nothing. */
function notifierOf(hostApiUrl: string, log: Log): NotifyHost {
  if (hostApiUrl === '') return async () => undefined;
  return async (event, payload) => {
    try {
      // Loaded now: this happens once in the life of a machine, and its HTTP client takes much memory.
      const { hostApi } = await import('../../guest-agent/machine/host-api.js');
      const notify = hostApi(hostApiUrl, vsockConnector);
      await notify(event, payload);
    } catch (error) {
      log.warn({ event, error: messageChain(error) }, 'the host did not take a notice');
    }
  };
}
