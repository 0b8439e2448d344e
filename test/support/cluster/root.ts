import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { attestedIdentity, machineOf, testApp } from '../development-kms.ts';
import type { Replica } from '../kms/replica.ts';
import { TlsClient } from '../tls-client.ts';

export interface Root {
  readonly publicKey: string;
  readonly pem: string;
  /** The public key of that certificate, hex. */
  readonly pin: string;
  /** Key and RA-TLS certificate of an application. */
  readonly client: { readonly key: string; readonly cert: string };
  /** That application's key named `load`, hex. */
  readonly key: string;
}

/** What every replica must agree on with the KMS on `port` of localhost. */
export async function rootOf({ workspace }: Replica, port: number): Promise<Root> {
  const client = await attestedIdentity(port, machineOf(testApp('load')));
  const connection = new TlsClient(port, client);
  const field = async (method: string, request: object, name: string): Promise<string> => {
    const answer = await connection.call(method, request);
    if (answer.status !== 200) throw new Error(`${method}: ${answer.body.toString()}`);
    return String(answer.json()[name]);
  };
  const publicKey = await field('GetMeta', {}, 'k256_pubkey');
  const key = await field('GetKey', { name: 'load' }, 'key');
  connection.close();
  const pem = readFileSync(join(workspace.keys, 'root-ca.crt'), 'utf8');
  const pin = new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
  return { publicKey, key, client, pem, pin };
}
