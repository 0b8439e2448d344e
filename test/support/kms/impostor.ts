import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';
import { attestationIn } from '../../../src/kms/keys/rpc-certificate.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueKmsRpc } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { NOW } from '../development-kms.ts';
import { TlsClient } from '../tls-client.ts';
import type { Replica } from './replica.ts';

export type Json = Record<string, unknown>;

export interface Impostor {
  readonly url: string;
  /** The methods that were called. */
  readonly asked: string[];
  /** By method: makes its response from that of the KMS. Other responses are passed on as they are. */
  forge: Readonly<Record<string, (genuine: Json) => Json>>;
  /** Of a forged response; 200 unless set. */
  status?: number;
}

/** A server that has `rpc.key` and `rpc.crt` of a KMS, and calls that KMS as anybody may. It ends with the test. */
export async function startImpostor(
  kms: Replica,
  cert = readFileSync(kms.path('keys/rpc.crt'), 'utf8'),
): Promise<Impostor> {
  const server = createServer({ key: readFileSync(kms.path('keys/rpc.key')), cert }, async (request, response) => {
    const method = /(\w+)\?json$/.exec(request.url ?? '')?.[1] ?? '';
    impostor.asked.push(method);
    // A replica calls in the background, also while the test ends and the KMS has no port any more.
    const genuine = await json(request)
      .then((body) => {
        const client = new TlsClient(kms.port);
        return client.call(method, body as Json).finally(() => client.close());
      })
      .catch(() => null);
    if (genuine === null) return void response.destroy();
    const forge = impostor.forge[method];
    response
      .writeHead(forge ? (impostor.status ?? 200) : genuine.status)
      .end(forge ? JSON.stringify(forge(genuine.json())) : genuine.body);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close().closeAllConnections());
  const url = `https://localhost:${(server.address() as AddressInfo).port}`;
  const impostor: Impostor = { url, asked: [], forge: {} };
  return impostor;
}

/** The certificate that upstream's KMS has for the same key. */
export function withoutList(kms: Replica): string {
  const file = (name: string): string => readFileSync(kms.path('keys', name), 'utf8');
  const root = loadCertificateAuthority(file('root-ca.crt'), p256KeyFromPem(file('root-ca.key')));
  const [{ spki }, attestation] = [p256KeyFromPem(file('rpc.key')), attestationIn(file('rpc.crt'))];
  return certificatePem(issueKmsRpc({ domain: 'localhost', spki, attestation, validity: defaultValidity(NOW) }, root));
}
