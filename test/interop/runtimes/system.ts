// `dstack dev` with an application in front of its agent, and what the probes are told about them.
import { createECDH } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type Server } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { startSystem } from '../system.mjs';

/** Values of `system.json` and of system.mjs that the probes get as they are. */
const COPIED = [
  'agentSocket',
  'agentUrl',
  'appId',
  'composeHash',
  'expectedKey',
  'keyName',
  'kmsRoot',
  'kmsRootPublicKey',
  'kmsUrl',
  'osImage',
] as const;
type Described = Readonly<Record<(typeof COPIED)[number], string>>;

/** All is text, because a browser reads no files. */
export interface Given extends Described {
  readonly applicationUrl: string;
  /** The key of the agent's TLS server, in hex. */
  readonly agentSpki: string;
  /** The expected key, with its chain for the purpose "probe". */
  readonly chainedKey: { readonly public_key: string; readonly signature_chain: readonly string[] };
  readonly collateral: string;
  readonly images: string;
  readonly tdxRoot: string;
}

export interface ProbedSystem {
  readonly given: Given;
  stop(): Promise<void>;
}

export async function startProbedSystem(): Promise<ProbedSystem> {
  const system = await startSystem(join(import.meta.dirname, '../../..'), 'tdx');
  const described = JSON.parse(readFileSync(system.file, 'utf8')) as Described & { readonly directory: string };
  const read = (name: string): string => readFileSync(join(described.directory, name), 'utf8');
  const application = relayTo(described).listen(0, '127.0.0.1');
  await once(application, 'listening');
  const applicationUrl = `http://127.0.0.1:${(application.address() as AddressInfo).port}`;
  const given: Given = {
    ...(Object.fromEntries(COPIED.map((name) => [name, described[name]])) as Described),
    applicationUrl,
    chainedKey: await chainedKey(applicationUrl, described),
    agentSpki: await keyOfServer(new URL(described.agentUrl)),
    collateral: read('collateral.json'),
    images: read('images.json'),
    tdxRoot: read('tdx-root.pem'),
  };
  return {
    given,
    async stop() {
      application.close().closeAllConnections();
      await system.stop();
    },
  };
}

/** Passes `/attestation` on to the agent's port, and all else to its socket. Pages of any origin may read the answers. */
function relayTo({ agentUrl, agentSocket }: Described): Server {
  const open = { 'access-control-allow-origin': '*', 'access-control-allow-headers': '*' };
  return createServer((asked, response) => {
    const { url: path = '/', method } = asked;
    if (method === 'OPTIONS') return void response.writeHead(204, open).end();
    const answer = (from: IncomingMessage): void =>
      void from.pipe(response.writeHead(from.statusCode ?? 502, { ...from.headers, ...open }));
    const headers = { 'content-type': asked.headers['content-type'] ?? '' };
    const passed = path.startsWith('/attestation')
      ? httpsRequest(agentUrl, { path, rejectUnauthorized: false }, answer)
      : request({ socketPath: agentSocket, path, method, headers }, answer);
    asked.pipe(passed.on('error', () => response.destroy()));
  });
}

async function chainedKey(url: string, { keyName, expectedKey }: Described): Promise<Given['chainedKey']> {
  const response = await fetch(`${url}/GetKey?path=${keyName}&purpose=probe`);
  const { signature_chain } = (await response.json()) as Given['chainedKey'];
  const curve = createECDH('secp256k1');
  curve.setPrivateKey(expectedKey, 'hex');
  return { public_key: curve.getPublicKey('hex', 'compressed'), signature_chain };
}

async function keyOfServer({ hostname, port }: URL): Promise<string> {
  const socket = connect({ host: hostname, port: Number(port), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const key = socket.getPeerX509Certificate()?.publicKey;
  socket.destroy();
  return key?.export({ type: 'spki', format: 'der' }).toString('hex') ?? '';
}
