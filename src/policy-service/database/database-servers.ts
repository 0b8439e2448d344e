// The certificates on the way to the policy database. Reading them takes no login, and no client of PostgreSQL.
import { once } from 'node:events';
import { isIP } from 'node:net';
import { connect, type ConnectionOptions } from 'node:tls';
import { addressesOf, openSocket } from '../../http/client/open-connection.ts';
import type { Ending } from '../../lib/x509/ending.ts';
import type { DatabaseAddress, DatabaseServer } from './database-url.ts';
import { tlsOptions } from './tls-options.ts';
import type { WatchedServer } from '../../kms/health/server-watch.ts';
import {
  certificatesIn,
  defaultCas,
  endingOf,
  isRoot,
  pathOf,
  serverEndings,
  type ShownChain,
  takeChain,
} from '../../kms/health/tls-chain.ts';

/** The message SSLRequest of PostgreSQL's protocol. A server that has TLS answers `S`. */
const SSL_REQUEST = Buffer.from('0000000804d2162f', 'hex');
const STEP_MS = 3_000;
const MAX_ADDRESSES = 8;

/** Anybody may read the metrics, so a server is named by its place in the URL. */
export function databaseServers(address: DatabaseAddress): readonly WatchedServer[] {
  return address.servers.flatMap((server, index): WatchedServer[] => {
    const of = `server ${index + 1}`;
    const read = async (signal: AbortSignal): Promise<readonly Ending[]> => {
      const tls = tlsOptions(address);
      const cas = tls.ca === undefined ? defaultCas() : certificatesIn(String(tls.ca));
      const [roots, between] = [cas.filter(isRoot), cas.filter((one) => !isRoot(one))];
      const shown = await chainsOf(server, tls, signal);
      const client = pathOf(certificatesIn(String(tls.cert ?? '')), roots);
      return [
        ...shown.flatMap((one) => serverEndings('database', of, { ...one, chain: [...one.chain, ...between] }, roots)),
        ...client.certificates.map((one) => endingOf('database-client', '', one)),
        ...(client.anchor === null ? [] : [endingOf('database-ca', 'client', client.anchor)]),
      ];
    };
    return server.hasTls ? [{ kind: 'database-certificate', of, read }] : [];
  });
}

/** One name may have the addresses of the primary and of its standbys, and some that this machine has no route to. */
async function chainsOf(server: DatabaseServer, tls: ConnectionOptions, signal: AbortSignal): Promise<ShownChain[]> {
  const addresses = (await addressesOf(server.host, signal)).slice(0, MAX_ADDRESSES);
  const results = await Promise.allSettled(addresses.map((at) => chainAt(at, server, tls, signal)));
  const chains = results.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  if (chains.length === 0) throw results.find((one) => one.status === 'rejected')?.reason;
  return chains;
}

async function chainAt(
  address: string,
  { host, port }: DatabaseServer,
  tls: ConnectionOptions,
  given: AbortSignal,
): Promise<ShownChain> {
  const plain = await openSocket({ host: address, port, scheme: 'http' }, { signal: given, stepMs: STEP_MS });
  const signal = AbortSignal.any([given, AbortSignal.timeout(STEP_MS)]);
  try {
    plain.write(SSL_REQUEST);
    const [answer] = await once(plain, 'data', { signal });
    if (String(answer) !== 'S') throw new Error('the server does not offer TLS');
    // Nothing is sent on this connection, and a certificate that has ended must be read too.
    const name = isIP(host) === 0 && { servername: host.replace(/\.$/, '') };
    const socket = connect({ ...tls, ...name, host, socket: plain, rejectUnauthorized: false });
    socket.on('error', () => undefined);
    await once(socket, 'secureConnect', { signal });
    return takeChain(socket);
  } catch (error) {
    plain.destroy();
    throw error;
  }
}
