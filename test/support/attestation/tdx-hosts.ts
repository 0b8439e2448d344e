// Simulated TDX hosts of one kind, whose quotes carry their PCK chain or an encrypted platform id, and their PCCS.
import { createHash, randomBytes } from 'node:crypto';
import type { RequestListener } from 'node:http';
import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { developmentCertificate } from '../../../src/simulator/development-certificate.ts';
import { pckExtension } from '../../../src/simulator/tdx/tdx-pki.ts';
import { seededKey } from '../../../src/simulator/seeded-keys.ts';
import { DEVELOPMENT_MACHINE } from '../../../src/simulator/tdx/tdx-machine.ts';
import { createDevelopmentQuoter, DEFAULT_TD_ATTRIBUTES, DEFAULT_XFAM } from '../../../src/simulator/tdx/tdx-quote.ts';
import { pki, signedCollateral } from '../signed-collateral.ts';
import { pccsAnswer } from './pccs-answers.ts';

export interface TdxHost {
  /** Upper-case hex. */
  readonly qeId: string;
  /** PEM. */
  readonly leaf: string;
  readonly chain: string;
  /** With its chain, and report data of zeros. */
  readonly quote: Uint8Array;
}

const LEVEL = Buffer.concat([DEVELOPMENT_MACHINE.cpuSvn, Uint8Array.of(DEVELOPMENT_MACHINE.pceSvn, 0)]);

/** A host under the root of `signedCollateral`. @param serial of its certificate; that collateral can revoke number 4 */
export function tdxHost(serial: number): TdxHost {
  const seed = createHash('sha256').update(`host ${serial}`).digest();
  const pck = seededKey(seed, 'p256', 'tdx-pck');
  const subject = { commonName: 'PCK', key: pck, serial, isCa: false, extensions: [pckExtension(seed.subarray(16))] };
  const issuer = { commonName: 'Development TDX PCK Platform CA', key: pki.keys.pckCa };
  const leaf = certificatePem(developmentCertificate(subject, issuer));
  const chain = leaf + pki.pckCaChainPem;
  const zero = new Uint8Array(48);
  const quote = createDevelopmentQuoter(seed, { ...pki, pckChainPem: chain, keys: { ...pki.keys, pck } }).quote(
    {
      mrTd: zero,
      mrConfigId: zero,
      mrOwner: zero,
      mrOwnerConfig: zero,
      rtmrs: [zero, zero, zero, zero],
      tdAttributes: DEFAULT_TD_ATTRIBUTES,
      xfam: DEFAULT_XFAM,
    },
    new Uint8Array(64),
  );
  return { qeId: hex(quote.subarray(28, 44)).toUpperCase(), leaf, chain, quote };
}

/** A quote of version 4 with an encrypted PPID in place of its chain. That is new each time, as RSA-OAEP makes it. */
export function withoutChain(quote: Uint8Array, type: 2 | 3 = 3): Uint8Array {
  const { signedRegion, auth } = parseQuote(quote);
  const data = Buffer.concat([randomBytes(type === 2 ? 256 : 384), LEVEL, DEVELOPMENT_MACHINE.pceId]);
  const start = auth.certification.data.byteOffset - quote.byteOffset;
  const changed = Buffer.concat([quote.subarray(0, start), data]);
  changed.writeUInt16LE(type, start - 6);
  changed.writeUInt32LE(data.length, start - 4);
  const authStart = signedRegion.length + 4;
  changed.writeUInt32LE(changed.length - authStart, authStart - 4);
  changed.writeUInt32LE(changed.length - authStart - 134, authStart + 130);
  return new Uint8Array(changed);
}

const PARAMETERS = {
  qeid: /^\w{32}$/,
  encrypted_ppid: /^(\w{512}|\w{768})$/,
  cpusvn: /^\w{32}$/,
  pcesvn: /^\w{4}$/,
  pceid: /^\w{4}$/,
};

/** Like Intel's PCCS, it finds a host by its QE ID alone, and names the TCB level of the certificate. */
export function pccsOf(
  hosts: readonly Pick<TdxHost, 'qeId' | 'leaf'>[],
  { collateral = signedCollateral(), level = hex(LEVEL) }: { collateral?: QuoteCollateral; level?: string } = {},
): RequestListener {
  return ({ url = '' }, response) => {
    const { pathname, searchParams } = new URL(url, 'http://pccs.invalid');
    if (pathname !== '/sgx/certification/v4/pckcert') {
      const { status, headers, body } = pccsAnswer(collateral, url);
      return void response.writeHead(status, headers).end(body);
    }
    if (!Object.entries(PARAMETERS).every(([name, form]) => form.test(searchParams.get(name) ?? '')))
      return void response.writeHead(400).end('Invalid request parameters.');
    const host = hosts.find(({ qeId }) => qeId === searchParams.get('qeid'));
    if (host === undefined) return void response.writeHead(404).end('No cache data for this platform.');
    const issuers = encodeURIComponent(pki.pckCaChainPem);
    response
      .writeHead(200, { 'SGX-TCBm': level, 'SGX-PCK-Certificate-Issuer-Chain': issuers })
      .end(host.leaf.trimEnd());
  };
}
