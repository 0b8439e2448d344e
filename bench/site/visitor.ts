import { Agent as HttpAgent, request, type RequestOptions } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { newChallenge, newSiteChallenge } from '../../src/attestation/verdict/challenge.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { rootOf, siteReportData } from '../../src/lib/crypto/site-statement.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import type { Site } from './servers.ts';

const ADDRESSES = 250;

interface SiteAnswer {
  readonly attestation: string;
  readonly site?: { readonly keys: string[]; readonly index: number; readonly size: number; readonly path: string[] };
}

/** Another status than 200, or a broken connection. */
export interface Refusal {
  readonly cause: string;
}

export function bodyOf(options: RequestOptions): Promise<string | Refusal> {
  return new Promise((resolve) => {
    const broken = ({ message }: Error): void => resolve({ cause: message });
    const sent = request(options, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', broken);
      response.on('end', () => {
        const [body, { statusCode }] = [Buffer.concat(chunks).toString(), response];
        resolve(statusCode === 200 ? body : { cause: `status ${statusCode}: ${body.trim()}` });
      });
    });
    sent.on('error', broken).end();
  });
}

/** A verifier with an address and a kept connection. */
export class Visitor {
  readonly #agent: HttpAgent;
  readonly #options: RequestOptions;

  /** Visitors of different `network`s share no address. */
  constructor({ port, tls }: Site, network: number, number: number) {
    this.#agent = tls
      ? new HttpsAgent({ keepAlive: true, rejectUnauthorized: false })
      : new HttpAgent({ keepAlive: true });
    const localAddress = `127.0.${network}.${1 + (number % ADDRESSES)}`;
    this.#options = { protocol: tls ? 'https:' : 'http:', host: '127.0.0.1', port, localAddress, agent: this.#agent };
  }

  /** Returns null for an answer. @throws Error for an answer that does not prove its challenge */
  async askForStatement(): Promise<Refusal | null> {
    const challenge = newSiteChallenge();
    const body = await this.#ask(challenge);
    if (typeof body !== 'string') return body;
    const { attestation, site } = JSON.parse(body) as SiteAnswer;
    if (site === undefined) throw new Error('a site challenge got no statement');
    const root = rootOf(challenge, { ...site, path: site.path.map(bytes) });
    if (root === null || hex(siteReportData(site.keys.map(bytes), root)) !== reportDataOf(attestation))
      throw new Error('a path does not lead to the attested report data');
    return null;
  }

  /** Sends a plain challenge, which shares no quote, and returns whether it was answered. */
  async askPlainly(): Promise<boolean> {
    return typeof (await this.#ask(newChallenge())) === 'string';
  }

  hangUp(): void {
    this.#agent.destroy();
  }

  #ask(challenge: Uint8Array): Promise<string | Refusal> {
    return bodyOf({ ...this.#options, path: `/attestation?challenge=${hex(challenge)}` });
  }
}

const bytes = (digits: string): Uint8Array => Buffer.from(digits, 'hex');

let last = { attestation: '', reportData: '' };

/** The visitors share the cores with the server, so they decode the evidence of a batch only once. */
function reportDataOf(attestation: string): string {
  if (attestation !== last.attestation)
    last = { attestation, reportData: hex(decodeAttestation(bytes(attestation)).stack.reportData) };
  return last.reportData;
}
