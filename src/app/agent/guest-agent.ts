import type { AgentConfig } from '../../guest-agent/config/agent-config.ts';
import { guestApiService } from '../../guest-agent/handlers/guest-api.ts';
import { GUEST_API_MOUNTS } from '../../guest-agent/handlers/mounts.ts';
import type { Listener } from '../../http/listen/listener.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { together, urls } from '../../http/served.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { PassedSocket } from '../../http/listen/unix.ts';
import { type AgentListeners, type ListenerInputs, openExternalListener } from './external-listener.ts';
import { buildVersion } from '../../lib/files/build-version.ts';
import { GuestSockets } from './guest-sockets.ts';
import { type Log, SILENT } from '../../lib/log/log.ts';
import { auditTo } from '../../http/call-log.ts';
import { peerCredentials } from '../../daemon/peer-credentials.ts';
import type { AgentIdentity } from '../../guest-agent/provisioning/agent-identity.ts';
import { ServerMetrics } from '../../daemon/telemetry/server-metrics.ts';
import { ListenError } from '../../lib/errors/listen-error.ts';
import { whileAgentListens } from './beside-agent.ts';
import { listenCleartext } from './listen-cleartext.ts';
import { clockOf, type PartOverrides, prepare } from './prepare.ts';

/** Replacements for real parts, for tests and other compositions. */
export interface AgentOverrides extends PartOverrides {
  readonly log?: Log;
  /** Called when the agent has its keys, which can be long after `start`. */
  readonly onServing?: (listeners: AgentListeners) => void;
  /** Sockets that a service manager listens on, in place of the configured ones: dstack.sock, tappd.sock. */
  readonly sockets?: readonly (PassedSocket | null)[];
  /** Serve Tappd on dstack.sock too, for clients of a simulator that know one address. */
  readonly tappdBesideGuest?: boolean;
}

export interface GuestAgentApp {
  /**
   * Resolves when calls are answered: all of them, or with NOT_READY while no KMS gives keys. The sockets of applications
   * are open before that. Rejects, with nothing left running, when the agent cannot start as it is configured.
   */
  start(): Promise<AgentListeners>;
  /** Lets calls in flight finish, for `graceMs` milliseconds at most. */
  stop(graceMs: number): Promise<void>;
  /** Rejects when the agent cannot go on after `start` has resolved: keys came that it must not use, or a socket is lost. */
  readonly ended: Promise<void>;
}

/** Milliseconds to wait for the first certificate before calls are answered without it. */
const DEMO_CERTIFICATE_WAIT_MS = 2_000;

/** Milliseconds to wait for the first token files. Containers start once the agent is ready, and may read them at once. */
const TOKEN_FILES_WAIT_MS = 10_000;

/** Milliseconds that calls wait for a starting agent: less than clients wait for an answer. */
const START_WAIT_MS = 20_000;

/** The Guest Agent process (notes/guest-agent.md section 1). */
export function createGuestAgentApp(config: AgentConfig, overrides: AgentOverrides = {}): GuestAgentApp {
  const log = overrides.log ?? SILENT;
  const shown = new Map<string, string>();
  const closing: (() => Promise<void>)[] = [];
  const stopping = new AbortController();
  let fail: (error: unknown) => void = () => undefined;
  const ended = new Promise<void>((_, reject) => (fail = reject));
  // Callers need not handle `ended`: an unhandled rejection would end the process.
  ended.catch(() => undefined);
  const build = overrides.build ?? buildVersion();
  const server = new ServerMetrics('agent', build);
  const common = {
    config,
    audit: server.counting(auditTo(log)),
    watchShares: server.watchShares,
    peerCredentials: peerCredentials(log),
  } satisfies Partial<ListenerInputs>;
  const sockets = new GuestSockets({
    ...common,
    passed: overrides.sockets ?? [],
    build,
    tappdBesideGuest: overrides.tappdBesideGuest ?? false,
  });
  let external: Listener | null = null;
  let guestApi: Listener | null = null;
  const listeners = (): AgentListeners => ({
    internal: sockets.internal,
    internalV0: sockets.internalV0,
    external,
    guestApi,
    sockets: sockets.limited,
  });

  /** The open listeners by name. */
  const open = (): readonly (readonly [string, Listener])[] => {
    const { sockets: limited, ...single } = listeners();
    const named = [
      ...Object.entries(single),
      ...limited.map((listener, index) => [`sockets.${index}`, listener] as const),
    ];
    return named.flatMap(([name, listener]) => (listener === null ? [] : [[name, listener] as const]));
  };

  async function stop(graceMs: number): Promise<void> {
    stopping.abort();
    await Promise.all(open().map(([, listener]) => listener.stop(graceMs)));
    await Promise.all(closing.splice(0).map((end) => end()));
  }

  /** Only a restart fixes such a socket, so the agent ends and leaves that to its supervisor. */
  function endWhenLost(): void {
    for (const [name, { lost }] of open())
      void lost?.then((cause) =>
        fail(new ListenError('ADDRESS_NOT_AVAILABLE', `the socket ${name} is gone`, { cause })),
      );
  }

  /** @param refuse answers calls with NOT_READY until the keys come */
  async function serve(refuse: (reason: unknown) => void): Promise<AgentIdentity> {
    await sockets.open();
    endWhenLost();
    const onFailure = (error: unknown, pauseMs: number): void => {
      log.warn({ error: messageChain(error), pauseMs }, 'no keys yet: calls are answered with NOT_READY');
      refuse(error);
    };
    const attempts = { onFailure, signal: stopping.signal };
    const { services, sources, identity } = await prepare(config, log, overrides, attempts, closing, shown, server);
    await withTimeLimit(services.demoCertificate.request(), DEMO_CERTIFICATE_WAIT_MS, () => undefined);
    const renewal = { clock: clockOf(overrides), recovery: () => sources.recovery(), log };
    const inputs = { ...common, services, renewal, shown };
    external = await openExternalListener(inputs);
    guestApi = await openHostListener(inputs, log);
    sockets.serve(services, identity);
    endWhenLost();
    if (config.core.platform === 'agent') whileAgentListens(config.core.agentSocket, stopping.signal).catch(fail);
    log.info({ listeners: Object.fromEntries(open().map(([name, { address }]) => [name, address])) }, 'serving');
    overrides.onServing?.(listeners());
    return identity;
  }

  return {
    ended,
    start: () =>
      new Promise((resolve, reject) => {
        const refuse = (reason: unknown): void => {
          clearTimeout(slow);
          sockets.refuse(reason);
          resolve(listeners());
        };
        const slow = setTimeout(() => refuse(new Error('it is starting')), START_WAIT_MS);
        serve(refuse)
          .then((identity) => {
            clearTimeout(slow);
            return withTimeLimit(identity.tried, TOKEN_FILES_WAIT_MS, () => undefined);
          })
          .then(() => resolve(listeners()))
          .catch(async (error: unknown) => {
            if (!stopping.signal.aborted) await stop(0);
            reject(error);
            fail(error);
          })
          .finally(() => clearTimeout(slow));
      }),
    stop,
  };
}

/**
 * Opens the listener for the host of the machine. Its default address is used only where a VMM asks: an enclave's own
 * programs may want that port, and a simulated machine has no host. If the machine cannot listen there, it serves
 * applications without it.
 * @throws as `listenCleartext` for a configured address
 */
async function openHostListener(inputs: ListenerInputs, log: Log): Promise<Listener | null> {
  const { config, services, audit } = inputs;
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
