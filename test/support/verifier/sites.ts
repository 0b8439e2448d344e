// Sites and proxies on loopback, with ordinary certificates.
import { createHash, createPublicKey, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { onTestFinished } from 'vitest';
import { ChallengeTree, SITE_MARK, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import type { VerifiableMachine } from '../cli/machines.ts';
import { certificate, testKey } from '../mini-ca.ts';
import { call } from '../running-agent.ts';

export interface Identity {
  /** PEM, like `key`. */
  readonly cert: string;
  readonly key: string;
  readonly spki: Buffer;
  /** As a statement lists it. */
  readonly keyHash: Buffer;
}

const CA = certificate({ subject: 'a public CA', key: testKey('a public CA') });

/** All have the same name and issuer. */
export function identityOf(label: string): Identity {
  const key = testKey(label);
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' });
  return {
    cert: [certificate({ subject: 'app.example.com', key, issuer: CA }), CA]
      .map(({ der }) => certificatePem(der))
      .join(''),
    key: String(key.export({ type: 'pkcs8', format: 'pem' })),
    spki,
    keyHash: createHash('sha256').update(spki).digest(),
  };
}

export const siteChallenge = (): string => hex(Buffer.concat([SITE_MARK, randomBytes(24)]));

/** The response to the third of five callers. */
export async function statementOf({ agent }: VerifiableMachine, challenge: string, named: readonly Identity[]) {
  const challenges = [siteChallenge(), siteChallenge(), challenge, siteChallenge(), siteChallenge()];
  const tree = new ChallengeTree(challenges.map((one) => Buffer.from(one, 'hex')));
  const keys = named.map(({ keyHash }) => keyHash);
  const message = { report_data: hex(siteReportData(keys, tree.root)) };
  const { json } = await call(agent.directory.dstackSock, 'http://localhost/Attest', message);
  const { index, size, path } = tree.proofOf(2);
  return { attestation: json['attestation'], site: { keys: keys.map(hex), size, index, path: path.map(hex) } };
}

/** JSON to send with status 200, or a status and a body. */
export type Reply = object | readonly [status: number, body: string | Uint8Array];

export interface Site {
  readonly url: string;
  readonly requests: { readonly target: string; readonly challenge: string; readonly isResumed: boolean }[];
  /** Later connections get this certificate. Earlier sessions can still be resumed. */
  use(identity: Pick<Identity, 'cert' | 'key'>): void;
}

export async function serveTls(
  identity: Pick<Identity, 'cert' | 'key'>,
  answer: (challenge: string, url: URL) => Reply | null | Promise<Reply | null>,
  connection: 'keep-alive' | 'close' = 'keep-alive',
): Promise<Site> {
  const requests: Site['requests'] = [];
  const ticketKeys = randomBytes(48);
  const server = createServer({ ...identity, ticketKeys }, async ({ url: target = '', socket }, response) => {
    const url = new URL(target, 'https://localhost');
    const challenge = url.searchParams.get('challenge') ?? '';
    requests.push({ target, challenge, isResumed: (socket as TLSSocket).isSessionReused() });
    const reply = await answer(challenge, url);
    if (reply === null) return void socket.destroy();
    const [status, body] = Array.isArray(reply) ? reply : [200, JSON.stringify(reply)];
    response.writeHead(status, { 'access-control-allow-origin': '*', connection }).end(body);
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server, 'listening');
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests,
    use: (other) => server.setSecureContext({ ...other, ticketKeys }),
  };
}
