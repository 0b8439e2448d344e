import { messageChain } from '../../lib/errors/base.ts';
import type { Machine } from '../../guest-agent/machine.ts';
import type { Log } from '../../lib/log/log.ts';

export interface MachineControlOptions extends Pick<Machine, 'powerOff'> {
  /** `host_api_url` of the system configuration; "" for none. */
  readonly hostApiUrl: string;
  /** The machine is an ordinary one that plays a confidential one: it stays on. */
  readonly simulated: boolean;
  readonly log: Log;
}

/**
 * Powers this machine off when its host asks for it. The function returns at once: the caller is answered before the
 * network goes away. Asking again has no effect unless the last attempt failed (notes/guest-agent.md section 10).
 */
export function shutdownOf({ hostApiUrl, simulated, powerOff, log }: MachineControlOptions): () => void {
  let begun = false;
  const run = async (): Promise<void> => {
    try {
      await notifyHost(hostApiUrl, 'shutdown.progress', 'powering off', log);
      if (simulated) log.warn({}, 'asked to power off: a simulated machine stays on');
      else await powerOff();
    } catch (error) {
      begun = false;
      log.error({ error: messageChain(error) }, 'the machine could not be powered off');
    }
  };
  return () => {
    if (begun) return;
    begun = true;
    void run();
  };
}

/** Notices are a courtesy: a host that does not take them changes nothing. */
async function notifyHost(hostApiUrl: string, event: string, payload: string, log: Log): Promise<void> {
  if (hostApiUrl === '') return;
  try {
    // Loaded now: this happens once in the life of a machine, and its HTTP client takes much memory.
    const { sendToHost } = await import('../../guest-agent/machine/host-api.ts');
    await sendToHost(hostApiUrl, event, payload);
  } catch (error) {
    log.warn({ event, error: messageChain(error) }, 'the host did not take a notice');
  }
}
