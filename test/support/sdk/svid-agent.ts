// A guest agent whose SVIDs and faults the test chooses. test/docs/cluster.test.ts has the real one.
import { randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type DstackError, type MutualTls, mutualTls } from '../../../sdk/typescript/src/index.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { serialNumber } from '../../../src/lib/x509/issue.ts';
import { type IdentityCa, identityCa, svidCertificate } from '../../../src/lib/x509/svid.ts';
import { cleanups } from '../cleanups.ts';

export const DOMAIN = 'sdk.test';
export const [PAYMENTS, ORDERS, STRANGER] = ['a1'.repeat(20), 'b2'.repeat(20), 'c3'.repeat(20)];
export const spiffeIdOf = (appId: string): string => `spiffe://${DOMAIN}/app/${appId}`;
export const newCa = (): IdentityCa => identityCa(randomP256Key(randomBytes), DOMAIN);
export const CA = newCa();

export interface SvidWanted {
  readonly ca?: IdentityCa;
  readonly bundle?: readonly IdentityCa[];
  /** Seconds from now. */
  readonly lifetime?: number;
  readonly spiffeId?: string;
  readonly dnsNames?: readonly string[];
  readonly composeHash?: string;
}

export interface TestSvid {
  /** An `X509SVID` as JSON. */
  readonly fields: Readonly<Record<'x509Svid' | 'x509SvidKey' | 'bundle', string>>;
  /** For a peer that does not use the SDK. */
  readonly pem: Readonly<Record<'key' | 'cert' | 'ca', string>>;
  readonly serial: string;
}

export function newSvid(appId: string, wanted: SvidWanted = {}): TestSvid {
  const { ca = CA, bundle = [ca], lifetime = 3600, spiffeId = spiffeIdOf(appId), dnsNames = [] } = wanted;
  const { spki, pkcs8 } = randomP256Key(randomBytes);
  // The start is early enough for OpenSSL, whose clock a test does not move.
  const validity = { notBefore: 1_700_000_000, notAfter: Math.floor(Date.now() / 1000) + lifetime };
  const names = { spiffeId, dnsNames, appId, composeHash: wanted.composeHash ?? '' };
  const leaf = new X509Certificate(
    certificatePem(svidCertificate({ ...names, spki, serial: serialNumber(spki), validity }, ca)),
  );
  const authorities = bundle.map(({ certificate }) => certificate);
  const key = Buffer.from(pkcs8).toString('base64');
  return {
    fields: {
      x509Svid: leaf.raw.toString('base64'),
      x509SvidKey: key,
      bundle: Buffer.concat(authorities).toString('base64'),
    },
    pem: {
      key: `-----BEGIN PRIVATE KEY-----\n${key}\n-----END PRIVATE KEY-----\n`,
      cert: leaf.toString(),
      ca: authorities.map((der) => new X509Certificate(der).toString()).join(''),
    },
    serial: leaf.serialNumber,
  };
}

/** One message of a Connect stream. The flags 2 end the stream. */
export function frame(message: unknown, flags = 0): Buffer {
  const body = Buffer.from(typeof message === 'string' ? message : JSON.stringify(message));
  const prefix = Buffer.of(flags, 0, 0, 0, 0);
  prefix.writeUInt32BE(body.length, 1);
  return Buffer.concat([prefix, body]);
}

export function scratchFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'svid-'));
  cleanups.push(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Returns the path of the socket. */
export async function serveOnSocket(listener: RequestListener, name = 'agent.sock'): Promise<string> {
  const path = join(scratchFolder(), name);
  const server = createServer(listener).listen(path);
  cleanups.push(() => void server.close().closeAllConnections());
  await once(server, 'listening');
  return path;
}

export class SvidAgent {
  readonly #streams = new Set<ServerResponse>();
  #answer: (stream: ServerResponse) => void = () => {};

  readonly listener: RequestListener = (request, response) => {
    request.resume();
    this.#streams.add(response.writeHead(200, { 'content-type': 'application/connect+json' }));
    response.once('close', () => this.#streams.delete(response));
    this.#answer(response);
  };

  send(svid: TestSvid): this {
    return this.#become((stream) => stream.write(frame({ svids: [svid.fields] })));
  }

  /** @param code a status of Connect */
  refuse(code: string): this {
    return this.#become((stream) => stream.end(frame({ error: { code, message: `it is ${code}` } }, 2)));
  }

  crash(): this {
    return this.#become((stream) => stream.destroy());
  }

  #become(answer: (stream: ServerResponse) => void): this {
    this.#answer = answer;
    for (const stream of this.#streams) if (!stream.writableEnded) answer(stream);
    return this;
  }
}

export interface Application {
  readonly tls: MutualTls;
  readonly agent: SvidAgent;
  readonly svid: TestSvid;
  /** What `onError` has heard. */
  readonly errors: DstackError[];
}

export async function application(appId: string, wanted: SvidWanted = {}): Promise<Application> {
  const svid = newSvid(appId, wanted);
  const agent = new SvidAgent().send(svid);
  const errors: DstackError[] = [];
  const tls = await mutualTls({
    endpoint: await serveOnSocket(agent.listener),
    onError: (error) => errors.push(error),
  });
  cleanups.push(() => tls.close());
  return { tls, agent, svid, errors };
}
