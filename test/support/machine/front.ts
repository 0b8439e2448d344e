import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { createServer, type Socket } from 'node:net';
import { json } from 'node:stream/consumers';
import { TLSSocket } from 'node:tls';
import { archiveOf } from '../images/small-image.js';
import type { Guest } from './guest.js';
import { SITE_ADDRESS, SITE_TLS } from './machine.js';
import { OS_IMAGES } from './os-images.js';
import { forward } from './vmm.js';

export const IMAGE_URL = 'https://images.example.com/{OS_IMAGE_HASH}.tar.gz';

export interface FrontOptions {
  readonly guests: () => readonly Guest[];
  /** The policy service reads this file for every request. */
  readonly policyFile: string;
}

interface Policy {
  readonly gatewayAppId?: string;
  readonly osImages: readonly string[];
  readonly kms: { readonly mrAggregated: readonly string[] };
  readonly apps: Readonly<Record<string, { readonly composeHashes: readonly string[] }>>;
}

/** A policy service over a file in the format of auth-simple (spec/kms.md section 15); null for an unknown path. */
async function decide(request: IncomingMessage, policy: Policy): Promise<object | null> {
  const { gatewayAppId = '' } = policy;
  if (request.url === '/')
    return { status: 'ok', kmsContractAddr: '', gatewayAppId, chainId: 0, appImplementation: '' };
  if (request.url !== '/bootAuth/app' && request.url !== '/bootAuth/kms') return null;
  const { osImageHash, mrAggregated, appId = '', composeHash } = (await json(request)) as Record<string, string>;
  const has = (list: readonly string[] = [], value = ''): boolean => list.includes(value);
  const checks: Readonly<Record<string, boolean>> = {
    [`OS image ${osImageHash} is not allowed`]: has(policy.osImages, osImageHash),
    ...(request.url === '/bootAuth/kms'
      ? { [`aggregated MR ${mrAggregated} not allowed`]: has(policy.kms.mrAggregated, mrAggregated) }
      : { 'compose hash not allowed': has(policy.apps[appId]?.composeHashes, composeHash) }),
  };
  const reason = Object.keys(checks).find((text) => checks[text] === false) ?? '';
  return { isAllowed: reason === '', gatewayAppId, reason };
}

/** A guest registers with the gateway only if its compose file says so and its KMS names a gateway. */
function isRegistered(guest: Guest): boolean {
  const { gateway_enabled } = JSON.parse(guest.deployment.composeFile) as { gateway_enabled?: boolean };
  return gateway_enabled === true && guest.keysFile()['gateway_app_id'] !== '';
}

/**
 * Port 443 of the site: policy.example.com, images.example.com, and a stand-in for dstack-gateway, which passes
 * `<application id>-<port>.gateway.example.com` on to a guest, with its TLS if an `s` follows the port.
 * @returns a function that ends it
 */
export async function startFront({ guests, policyFile }: FrontOptions): Promise<() => void> {
  const tls = { key: readFileSync(SITE_TLS.key), cert: readFileSync(SITE_TLS.cert) };
  const services = createHttpsServer(tls, async (request, response) => {
    const image = Object.values(OS_IMAGES).find(({ hash }) => request.url === `/${hash}.tar.gz`);
    if (image !== undefined) return void response.end(archiveOf(image.files));
    const answer = await decide(request, JSON.parse(readFileSync(policyFile, 'utf8')) as Policy);
    response.writeHead(answer === null ? 404 : 200, { 'content-type': 'application/json' }).end(JSON.stringify(answer));
  });
  const route = (socket: Socket): void => {
    // A ClientHello has its server name in the clear, but may come in more than one piece.
    const hello = socket.read() as Buffer | null;
    if (hello === null) return void socket.destroy();
    socket.unshift(hello);
    if (hello.length < 5 || hello.length < 5 + hello.readUInt16BE(3)) return void setTimeout(route, 10, socket);
    const [, appId, port, passes] =
      /([0-9a-f]{40})-(\d+)(s?)\.gateway\.example\.com/.exec(hello.toString('latin1')) ?? [];
    if (appId === undefined) return void services.emit('connection', socket);
    const guest = guests().find((one) => one.deployment.appId === appId && isRegistered(one));
    if (guest === undefined) return void socket.destroy();
    forward(passes === 's' ? socket : new TLSSocket(socket, { ...tls, isServer: true }), guest.address, Number(port));
  };
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket.on('error', () => {}).once('readable', () => route(socket)));
  });
  await once(server.listen(443, SITE_ADDRESS), 'listening');
  return () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
}
