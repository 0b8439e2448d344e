// The service `dstack-agent` runs its real image. All that it gets beyond a guest's files is a way to the development
// KMS, and the roots and collateral of the simulated hardware.
import { chmodSync, linkSync, mkdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { SILENT } from '../../../lib/log/log.ts';
import { loadNative } from '../../../native/loader.ts';
import { listenOnVsock } from '../../../native/vsock.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../simulator/roots.ts';
import { type Relay, startRelay } from '../../relay/relay.ts';
import { AGENT_PORT, AGENT_SERVICE } from '../../shared/compose/agent-service.ts';
import { type Table, tableOf } from '../../shared/compose/tree.ts';
import type { System } from '../bring-up.ts';
import { readSettings } from '../generated-files.ts';
import { docker, type Engine } from './engine.ts';
import { type GuestFiles, KEYS_FILE, writeReadable } from './guest-files.ts';

/** Where the container has the files of the simulation. */
const INSIDE = '/etc/dstack-simulation';
const RELAY_CONNECTIONS = 64;

const serviceSchema = z.object({
  image: z.string(),
  ports: z
    .array(z.object({ target: z.int(), published: z.string().optional(), host_ip: z.string().optional() }))
    .default([]),
});
const sysConfigSchema = z.object({ kms_urls: z.array(z.url()) });

export class AgentService {
  /** `host:port` on this machine of the service's public listener; null unless the Compose file publishes it. */
  address: string | null = null;
  readonly #guest: GuestFiles;
  readonly #relaySocket: string;
  readonly #engine: Engine;
  #relay: Relay | null = null;

  /** @param relaySocket a path that is short enough for a socket, in a folder that other users cannot enter */
  constructor(guest: GuestFiles, relaySocket: string, engine: Engine) {
    this.#guest = guest;
    this.#relaySocket = relaySocket;
    this.#engine = engine;
  }

  /**
   * Prepares one boot, once the guest has its files.
   * @param model the output of `docker compose config`
   * @returns an override file, which changes nothing in an application without the service
   */
  async prepare(model: Table, system: System, sysConfigFile: string, signal: AbortSignal): Promise<string> {
    this.address = null;
    const service = tableOf(model['services'])[AGENT_SERVICE];
    if (service === undefined) return JSON.stringify({ services: {} });
    const { image, ports } = serviceSchema.parse(service);
    await this.#giveKeysToRoot(image, signal);
    const folder = join(this.#guest.root, 'simulation');
    writeSettings(folder, system);
    await this.#startRelay(sysConfigFile);
    linkSync(this.#relaySocket, join(folder, 'relay.sock'));
    const { published, host_ip: host = '0.0.0.0' } = ports.find(({ target }) => target === AGENT_PORT) ?? {};
    if (published !== undefined) this.address = `${host === '0.0.0.0' ? '127.0.0.1' : host}:${published}`;
    const volumes = [bind(folder, INSIDE), bind(join(folder, 'dstack.json'), '/etc/dstack/dstack.json')];
    return JSON.stringify({ services: { [AGENT_SERVICE]: { volumes } } });
  }

  async stop(): Promise<void> {
    await this.#relay?.stop();
    this.#relay = null;
  }

  /** The agent takes no keys file of another user, and only a container can make a file root's. */
  async #giveKeysToRoot(image: string, signal: AbortSignal): Promise<void> {
    const run = ['run', '--rm', '--network=none', '--user=0', '--volume', `${this.#guest.sharedFolder}:/shared`];
    const chown = ['--entrypoint=/usr/lib/dstack/node', image, '--eval', `fs.chownSync('/shared/${KEYS_FILE}', 0, 0)`];
    await docker([...this.#engine.options, ...run, ...chown], { signal }).catch((cause: unknown) => {
      signal.throwIfAborted();
      throw new Error(`the service ${AGENT_SERVICE} needs the agent's image, and ${image} does not run as that`, {
        cause,
      });
    });
  }

  /** The KMS listens on loopback only, which a container cannot reach. */
  async #startRelay(sysConfigFile: string): Promise<void> {
    await this.stop();
    const urls = sysConfigSchema.parse(readSettings(sysConfigFile)).kms_urls.map((url) => new URL(url));
    this.#relay = await startRelay({
      address: { kind: 'unix', path: this.#relaySocket },
      allowed: new Set(urls.map(({ hostname, port }) => `${hostname}:${port || 443}`)),
      maxConnections: RELAY_CONNECTIONS,
      openVsock: (request, accepted) => listenOnVsock(loadNative(), request, accepted),
      log: SILENT,
    });
  }
}

function writeSettings(folder: string, { directory, verification }: System): void {
  mkdirSync(folder);
  // Without capabilities, root reads only what everybody may.
  chmodSync(folder, 0o755);
  const copied = (file: string): string => {
    writeReadable(join(folder, basename(file)), readFileSync(file));
    return `${INSIDE}/${basename(file)}`;
  };
  const roots = Object.entries(DEVELOPMENT_ROOT_FILES).map(([key, file]) => [key, copied(join(directory, file))]);
  const core = {
    proxy: `unix:${INSIDE}/relay.sock`,
    insecure_allow_external_trust_anchors: true,
    root_ca: Object.fromEntries(roots),
    collateral_file: copied(verification.collateral),
  };
  writeReadable(join(folder, 'dstack.json'), JSON.stringify({ default: { core } }));
}

/** Compose takes `$$` for a dollar sign. */
const bind = (source: string, target: string): Table => ({
  type: 'bind',
  source: source.replaceAll('$', () => '$$'),
  target,
  read_only: true,
});
