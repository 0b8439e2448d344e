import type { KmsMethod, RequestOf, ResponseOf } from '../../client/messages.ts';
import { createKmsCall, type KeptConnection, type KmsCallOptions } from '../../client/kms-call.ts';

/** One call may take this many milliseconds. A backup waits for the peers, and its command gives up after ten seconds. */
export const PEER_PATIENCE_MS = 4_000;

/** Public calls to a peer. Each may throw KmsClientError. */
export interface PeerLink {
  readonly url: string;
  /**
   * Calls on a new connection, which does not authenticate the peer.
   * @param askedRoot the SPKI of the root that the peer should show; by default its current one
   */
  call<Name extends KmsMethod>(method: Name, body: RequestOf<Name>, askedRoot?: Uint8Array): Promise<ResponseOf<Name>>;
  /** Calls on a connection that is kept open. Only one such call may be under way. */
  exchange(body: RequestOf<'ExchangeEpochs'>): Promise<ResponseOf<'ExchangeEpochs'>>;
  /** Closes the kept connection. Behind a load balancer, the next one may lead to another replica. */
  readonly hangUp: () => void;
}

interface SendOptions {
  readonly askedRoot?: Uint8Array | undefined;
  /** The connection to reuse. Without it, the call gets a new one. */
  readonly keep?: KeptConnection;
}

/**
 * Makes the link on which this KMS calls one peer. Each call fails after `PEER_PATIENCE_MS`, or when `stopped` aborts.
 */
export function peerLink(options: KmsCallOptions, stopped: AbortSignal): PeerLink {
  const kept: KeptConnection = { idle: null };
  const send = async <Name extends KmsMethod>(
    method: Name,
    body: RequestOf<Name>,
    { askedRoot, keep }: SendOptions,
  ): Promise<ResponseOf<Name>> => {
    stopped.throwIfAborted();
    const session = { trust: { rootPem: null, check: async () => null }, client: null, bind: false, keep };
    // `AbortSignal.any` is avoided, because it leaves an entry in `stopped` for each call until a full garbage
    // collection.
    const deadline = new AbortController();
    const abort = (): void => deadline.abort(new Error(`no answer in ${PEER_PATIENCE_MS} ms`));
    const timer = setTimeout(abort, PEER_PATIENCE_MS);
    stopped.addEventListener('abort', abort);
    try {
      return await createKmsCall({ ...options, askedRoot })(method, body, session, deadline.signal);
    } finally {
      clearTimeout(timer);
      stopped.removeEventListener('abort', abort);
    }
  };
  const hangUp = (): void => void kept.idle?.socket.destroy();
  stopped.addEventListener('abort', hangUp);
  return {
    url: options.url,
    call: (method, body, askedRoot) => send(method, body, { askedRoot }),
    exchange: (body) => send('ExchangeEpochs', body, { keep: kept }),
    hangUp,
  };
}
