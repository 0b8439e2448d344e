import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer } from 'node:https';
import { json } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import type { Guest } from './guest.ts';
import { extensionOf, peerChain, verifyChain } from './guest/webpki.ts';
import { SITE_ADDRESS } from './machine.ts';

export const GATEWAY_URL = 'https://gateway.example.com:9202';

interface Instance {
  readonly appId: string;
  readonly instanceId: string;
  hasHandshake: boolean;
}

/**
 * Stands in for dstack-gateway, which is an application of the KMS. This runs in the test, and has its certificate from
 * the agent of that application's guest.
 */
export class Gateway {
  #anchor = '';
  /** By the keys of their tunnels. They outlive a restart, as on the real gateway's disk. */
  readonly #instances = new Map<string, Instance>();
  readonly #server = createServer({ requestCert: true, rejectUnauthorized: false }, (request, response) => {
    this.#register(request).then(
      () => response.end('{}'),
      (error: unknown) => response.writeHead(400).end(JSON.stringify({ error: String(error) })),
    );
  });

  /** Gets the one certificate of this run, and from then on trusts only the last one of its chain. */
  async startOn(guest: Guest): Promise<void> {
    const { hostname, port } = new URL(GATEWAY_URL);
    const usages = { usage_ra_tls: true, usage_server_auth: true, usage_client_auth: true, with_app_info: true };
    const wanted = JSON.stringify({ subject: 'dstack-gateway', alt_names: [hostname], ...usages });
    const answer = await guest.run(
      `curl -sS --fail-with-body --unix-socket /var/run/dstack.sock http://localhost/GetTlsKey --json '${wanted}'`,
    );
    const { key, certificate_chain: chain } = JSON.parse(answer) as { key: string; certificate_chain: string[] };
    this.#anchor = chain.at(-1) ?? '';
    this.#server.setSecureContext({ key, cert: chain.join('\n') });
    if (!this.#server.listening) await once(this.#server.listen(Number(port), SITE_ADDRESS), 'listening');
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }

  /**
   * The guest for an application id or an instance id. The real gateway routes to a guest only after it has seen a
   * WireGuard handshake, for which it looks every 10 s. Here the first connection always comes before that look.
   */
  route(id: string, guests: readonly Guest[]): Guest | undefined {
    return guests.find((guest) => {
      const instance = this.#instances.get(guest.tunnelKey());
      if (instance === undefined || ![instance.appId, instance.instanceId].includes(id)) return false;
      const { hasHandshake } = instance;
      instance.hasHandshake = true;
      return hasHandshake;
    });
  }

  async #register(request: IncomingMessage): Promise<void> {
    const chain = peerChain(request.socket as TLSSocket);
    verifyChain(chain, this.#anchor, 'client');
    const [appId, , instanceId] = leadingFields(extensionOf(chain[0], 'appInfo'));
    if (!appId) throw new Error('neither app-info nor attestation provided');
    if (!instanceId) throw new Error('instance id is empty');
    const { client_public_key: key } = (await json(request)) as { client_public_key: string };
    if (!this.#instances.has(key)) this.#instances.set(key, { appId, instanceId, hasHandshake: false });
  }
}

/** The short byte strings at the start of a MessagePack array, in hex (notes/attestation.md section 9.2). */
function* leadingFields(appInfo: Buffer): Generator<string> {
  const BIN_8 = 0xc4;
  for (let at = 1; appInfo[at] === BIN_8; at += 2 + appInfo.readUInt8(at + 1))
    yield appInfo.toString('hex', at + 2, at + 2 + appInfo.readUInt8(at + 1));
}
