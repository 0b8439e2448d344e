// The one way to open an outbound connection: docs/design/serving.md, "Outbound connections".
import { isIP, type Socket } from 'node:net';
import { type ConnectionOptions, connect as tlsConnect, type PeerCertificate, type TLSSocket } from 'node:tls';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { AddressOrder } from './address-order.ts';
import { NotConnected } from './failures.ts';
import { KnownNames } from './known-names.ts';
import { onAbort } from './on-abort.ts';
import { attemptEach } from './overlapping-attempts.ts';
import { Progress } from './progress.ts';
import { systemLookup } from './system-lookup.ts';
import type { Destination, OpenTransport } from './transport.ts';

/** Milliseconds for the connection, and again for the handshake, unless the caller has another limit. */
const STEP_MS = 10_000;
/** Milliseconds after which a connection is replaced, so that its callers follow a name that has moved. */
const GREATEST_AGE_MS = 45_000;
/** Milliseconds after which a connection ends even without a replacement. The last good addresses serve as long. */
const LAST_AGE_MS = 3_600_000;

export interface OpenOptions {
  /** Ends the wait, not an open connection. */
  readonly signal: AbortSignal;
  /** Default: TCP. */
  readonly openTransport?: OpenTransport | undefined;
  /** Milliseconds for the connection, and again for the handshake. The lookup has a limit of its own. */
  readonly stepMs?: number;
  /** For a caller that words its own timeout. */
  readonly progress?: Progress | undefined;
}

export interface TlsOpenOptions extends OpenOptions {
  /** Gets each TLS session that can be resumed. */
  readonly onSession?: (session: Buffer) => void;
  /** Gets the server's certificate before it is judged, since a refused connection no longer has it. */
  readonly onCertificate?: (certificate: Partial<PeerCertificate>) => void;
}

interface Opened {
  readonly at: number;
  readonly avoidAddress: () => void;
  /** True once the name's addresses no longer include that of the connection. */
  readonly hasMoved: () => boolean;
  /** Of the name when the connection was opened; 1 behind a proxy. */
  readonly addressCount: number;
}

const names = new KnownNames(systemLookup);
const orders = new BoundedMap<AddressOrder>({ capacity: 1024, maxKeyLength: 300 });
const opened = new WeakMap<Socket, Opened>();

/**
 * A connection without TLS, whatever the destination's scheme. Its errors never end the process.
 * @throws NotConnected, LookupFailed, the errors of the system and of `openTransport`
 */
export async function openSocket(to: Destination, options: OpenOptions): Promise<Socket> {
  const { signal, openTransport, progress = new Progress(), stepMs = STEP_MS } = options;
  if (signal.aborted) throw givenUp(progress, signal);
  const tunnel = await openTransport?.(to, signal, progress);
  if (tunnel) {
    // A connection to a proxy has its record already.
    if (!opened.has(tunnel))
      opened.set(tunnel, {
        at: performance.now(),
        avoidAddress: () => undefined,
        hasMoved: () => false,
        addressCount: 1,
      });
    return tunnel.on('error', () => undefined);
  }

  const { host, port } = to;
  const addresses = await addressesOf(host, signal, progress);
  const order = orders.getOrCreate(`${host} ${port}`, () => new AddressOrder());
  progress.begin('connection');
  const attempts = attemptEach(order.arrange(addresses), port, names.lastResort(host));
  const endLimit = limitStep({ signal, progress, stepMs }, attempts.cancel);
  try {
    const { socket, address } = await attempts.first;
    order.prefer(address);
    const hasMoved = (): boolean => names.hasLeft(host, address);
    opened.set(socket, {
      at: performance.now(),
      avoidAddress: () => order.avoid(address),
      hasMoved,
      addressCount: addresses.length,
    });
    return socket;
  } catch (error) {
    // With many dead addresses, the time may end before a live one has had its turn.
    if (attempts.tried.length > 1) for (const address of attempts.tried) order.avoid(address);
    names.doubt(host);
    throw error;
  } finally {
    endLimit();
  }
}

/**
 * A connection whose TLS handshake has ended. TLS is spoken with the server itself, also through a proxy.
 * @throws as `openSocket`; the errors of TLS
 */
export async function openTls(to: Destination, tls: ConnectionOptions, options: TlsOpenOptions): Promise<TLSSocket> {
  const { signal, progress = new Progress(), stepMs = STEP_MS } = options;
  const plain = await openSocket(to, { ...options, progress });
  progress.begin('handshake');
  let endLimit = (): void => undefined;
  try {
    const socket = tlsConnect({ ...tls, ...serverName(to.host), host: to.host, socket: plain });
    if (options.onSession !== undefined) socket.on('session', options.onSession);
    const { onCertificate } = options;
    if (onCertificate !== undefined)
      socket.prependOnceListener('secure', () => onCertificate(socket.getPeerCertificate()));
    await new Promise<void>((resolve, reject) => {
      // The listener for errors stays, so that one that nobody waits for does not end the process.
      socket.on('error', reject).once('secureConnect', resolve);
      endLimit = limitStep({ signal, progress, stepMs }, (reason) => socket.destroy(reason));
    });
    const record = opened.get(plain);
    if (record !== undefined) opened.set(socket, record);
    return socket;
  } catch (error) {
    avoidAddressOf(plain);
    plain.destroy();
    throw error;
  } finally {
    endLimit();
  }
}

/**
 * The addresses of a name, or the address itself.
 * @throws NotConnected, LookupFailed
 */
export async function addressesOf(
  host: string,
  signal: AbortSignal,
  progress = new Progress(),
): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  progress.beginLookup(host);
  try {
    return await names.addressesOf(host, signal);
  } catch (error) {
    throw signal.aborted ? givenUp(progress, signal) : error;
  }
}

/** Call this when the server has failed on an open connection. The next connection tries the name's other addresses first. */
export function avoidAddressOf(socket: Socket): void {
  opened.get(socket)?.avoidAddress();
}

/** True for a connection that is to be replaced: it has its greatest age, or its name has moved. */
export function isOutdated(socket: Socket): boolean {
  const record = opened.get(socket);
  return record === undefined || performance.now() - record.at > GREATEST_AGE_MS || record.hasMoved();
}

/** True for a connection that may still carry requests while its server takes no new one. */
export function mayStandIn(socket: Socket): boolean {
  const record = opened.get(socket);
  return record !== undefined && performance.now() - record.at <= LAST_AGE_MS && !record.hasMoved();
}

/** How many addresses the name of a connection had to choose from. */
export function addressCountOf(socket: Socket): number {
  return opened.get(socket)?.addressCount ?? 1;
}

/** True once the name of a connection no longer has its address. */
export function nameHasMoved(socket: Socket): boolean {
  return opened.get(socket)?.hasMoved() ?? false;
}

/** The TLS option for SNI, by which gateways route. RFC 6066 allows neither an IP address nor a trailing dot. */
function serverName(host: string): { readonly servername?: string } {
  return isIP(host) === 0 ? { servername: host.replace(/\.$/, '') } : {};
}

/** Calls `cancel` when the step's time is over or the signal aborts. @returns ends that watch */
function limitStep(
  { signal, progress, stepMs }: { readonly signal: AbortSignal; readonly progress: Progress; readonly stepMs: number },
  cancel: (reason: Error) => void,
): () => void {
  const timer = setTimeout(() => cancel(new NotConnected(`${progress.missing()} within ${stepMs} ms`)), stepMs);
  const forget = onAbort([signal], () => cancel(givenUp(progress, signal)));
  if (signal.aborted) cancel(givenUp(progress, signal));
  return () => {
    clearTimeout(timer);
    forget();
  };
}

function givenUp(progress: Progress, signal: AbortSignal): NotConnected {
  return new NotConnected(progress.missing(), { cause: signal.reason });
}
