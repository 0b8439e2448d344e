import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import type { AgentConfig } from '../../guest-agent/config/agent-config.ts';
import type { ListenerConfig } from '../../daemon/config/listener-config.ts';
import type { LimitedSocket } from '../../guest-agent/config/sockets-config.ts';
import { workQueue } from '../../lib/async/work-queue.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { type EvidenceMakers, limitedTo } from '../../guest-agent/limited-evidence.ts';
import { hasTdx } from '../../guest-agent/quote.ts';
import { guestAgentService } from '../../guest-agent/handlers/guest-agent.ts';
import { guestV1Service } from '../../guest-agent/handlers/guest-v1.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { only, type Served, together, urls } from '../../http/served.ts';
import { tappdService } from '../../guest-agent/handlers/tappd.ts';
import { asUpstream } from '../../guest-agent/handlers/upstream-api.ts';
import { withoutKeys } from '../../guest-agent/handlers/without-keys.ts';
import type { Audit } from '../../http/audit-record.ts';
import type { RequestHandler } from '../../http/connection.ts';
import type { ListenerName, PrpcMount } from '../../http/handler-options.ts';
import { LateHandler } from '../../http/late-handler.ts';
import { acceptedConnections } from '../../http/listen/acceptor.ts';
import type { Listener, ListenOptions } from '../../http/listen/listener.ts';
import { listenUnix, type PassedSocket } from '../../http/listen/unix.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import type { AgentServices } from './services.ts';
import { listenCleartext, type Transports } from './listen-cleartext.ts';
import { guestMounts, TAPPD_MOUNTS } from '../../guest-agent/handlers/mounts.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { type IdentitySource, noIdentity } from '../../guest-agent/identity/workload-identity.ts';
import { workloadApiService } from '../../guest-agent/handlers/workload-api.ts';

/**
 * Largest request in bytes on the sockets of applications (notes/sdk-contract.md section 2): they sign and measure data
 * of their own.
 */
const APPLICATION_BODY = 10 * 1024 * 1024;
/** Calls in flight on one socket. A process gets a quarter, which is more than can wait in the queue. */
const APPLICATION_CALLS = 4096;
/** The expensive calls of all sockets. A cheap call waits for at most one tick of them. */
const QUEUE = { limit: 800, perTick: 6 };

export interface GuestSocketsInputs extends Transports {
  readonly config: AgentConfig;
  /** Sockets that a service manager listens on, in place of the configured addresses: dstack.sock, tappd.sock. */
  readonly passed: readonly (PassedSocket | null)[];
  readonly audit: Audit;
  readonly build: BuildVersion;
  /** Serve Tappd on the first socket too. */
  readonly tappdBesideGuest: boolean;
}

/**
 * The sockets of applications. They are open from the first moment, so that containers find them: calls wait until it is
 * known whether there are keys.
 */
export class GuestSockets {
  readonly #inputs: GuestSocketsInputs;
  readonly #queue = workQueue({ ...QUEUE, connections: acceptedConnections });
  readonly #internal = new LateHandler();
  readonly #internalV0 = new LateHandler();
  readonly #limited: readonly { readonly socket: LimitedSocket; readonly handler: LateHandler }[];
  /** null for those switched off. */
  internal: Listener | null = null;
  internalV0: Listener | null = null;
  /** Those that serve some methods only. */
  readonly limited: Listener[] = [];

  constructor(inputs: GuestSocketsInputs) {
    this.#inputs = inputs;
    this.#limited = inputs.config.sockets.map((socket) => ({ socket, handler: new LateHandler() }));
  }

  /** Rejects with ListenError, ConfigError or the system's error; then `stop` closes what is open. */
  async open(): Promise<void> {
    const { config, passed } = this.#inputs;
    this.internal = await this.#listen(config.internal, passed[0], this.#internal);
    this.internalV0 = await this.#listen(config.internalV0, passed[1], this.#internalV0);
    for (const { socket, handler } of this.#limited)
      this.limited.push(await listenCleartext(socket, this.#options(handler), this.#inputs));
  }

  async #listen(
    place: ListenerConfig | null,
    passed: PassedSocket | null | undefined,
    handler: LateHandler,
  ): Promise<Listener | null> {
    if (place === null) return null;
    const options = this.#options(handler);
    if (passed === null || passed === undefined) return listenCleartext(place, options, this.#inputs);
    const { peerCredentials } = this.#inputs;
    return listenUnix({ path: passed.path, inheritedFd: passed.fd }, { ...options, peerCredentials });
  }

  #options({ handle }: LateHandler): ListenOptions {
    return { handler: handle, limits: { keepAliveTimeout: Math.round(this.#inputs.config.keepAlive * 1000) } };
  }

  /** Answers every call. */
  serve({ guestAgent, guestV1, tappd }: AgentServices, identity: IdentitySource): void {
    const { getQuoteEncoding } = this.#inputs.config;
    const guest = (makers: EvidenceMakers): Served =>
      together(
        guestAgentService({ ...guestAgent, ...makers }, getQuoteEncoding),
        guestV1Service({ ...guestV1, ...makers }),
        workloadApiService(identity),
      );
    this.#answer(
      guest(guestAgent),
      (socket) => guest(limitedTo(socket, guestAgent)),
      tappdService(tappd),
      guestMounts({ hasTdx: hasTdx(guestAgent.evidence) }),
    );
  }

  /** Refuses every call that needs keys with NOT_READY, and says why there are none. */
  refuse(reason: unknown): void {
    const { build } = this.#inputs;
    const refusal = (): ServiceError =>
      new ServiceError('NOT_READY', `this agent has no application keys yet: ${messageChain(reason)}`, {
        cause: reason,
      });
    const apis = [GuestAgent, DstackGuest].map((service) => withoutKeys(service, build, refusal));
    const guest = together(...apis, workloadApiService(noIdentity(refusal)));
    // Methods that need TDX also say that there are no keys, on every machine.
    this.#answer(guest, () => guest, withoutKeys(Tappd, build, refusal), guestMounts({ hasTdx: true }));
  }

  #answer(
    guest: Served,
    limitedGuest: (socket: LimitedSocket) => Served,
    tappd: Served,
    mounts: readonly PrpcMount[],
  ): void {
    const { config, audit, tappdBesideGuest } = this.#inputs;
    const answer = (listener: ListenerName, served: Served, prpc: readonly PrpcMount[]): RequestHandler =>
      createRequestHandler(
        asUpstream(listener === 'limited' ? null : config.core.simulator.upstreamRelease, {
          ...served,
          listener,
          prpc,
          audit,
          queue: this.#queue,
          limits: { body: APPLICATION_BODY, concurrentCalls: APPLICATION_CALLS },
          headers: { Server: config.ident },
          showCauses: true,
        }),
      );
    const first = together(guest, urls(openapiUrl('guest-agent')));
    this.#internal.become(
      tappdBesideGuest
        ? answer('guest-agent', together(first, tappd), [...mounts, ...TAPPD_MOUNTS])
        : answer('guest-agent', first, mounts),
    );
    this.#internalV0.become(answer('tappd', together(tappd, urls(openapiUrl('tappd'))), TAPPD_MOUNTS));
    for (const { socket, handler } of this.#limited) {
      const { methods } = socket;
      const limited = only(methods, limitedGuest(socket), notOnThisSocket);
      handler.become(answer('limited', together(limited, urls(openapiUrl('guest-agent', methods))), mounts));
    }
  }
}

function notOnThisSocket(method: string): string {
  return `${method} is not allowed on this socket; [[sockets]] in the configuration of the guest agent lists its methods. The agent's main socket has them all`;
}
