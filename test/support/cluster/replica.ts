import { X509Certificate } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.js';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.js';
import { mergeDocuments } from '../../../src/lib/config/merge.js';
import { computeKmsMeasurement } from '../../../src/cli/dev/kms-measurement.js';
import { SILENT } from '../../../src/lib/log/log.js';
import { cleanups } from '../cleanups.js';
import {
  attestedIdentity,
  createWorkspace,
  IMAGE,
  launchMeasurements,
  machineOf,
  testApp,
  type Workspace,
} from '../development-kms.js';
import { TlsClient } from '../tls-client.js';

export interface Replica {
  readonly app: KmsApp;
  readonly workspace: Workspace;
  /** Every peer that its log has named. */
  readonly peers: ReadonlySet<string>;
}

/** Knows the OS images of applications and of other replicas. */
export async function replicaWorkspace(): Promise<Workspace> {
  const workspace = createWorkspace();
  const images = [IMAGE.toString('hex'), (await computeKmsMeasurement(workspace)).osImageHash];
  const known = images.map((image) => [image, [launchMeasurements(Buffer.from(image, 'hex'))]]);
  writeFileSync(join(workspace.directory, 'images.json'), JSON.stringify(Object.fromEntries(known)));
  return workspace;
}

/** A KMS on the development platform, until the end of the test. */
export async function startReplica(settings: Record<string, unknown>): Promise<Replica> {
  const workspace = await replicaWorkspace();
  const peers = new Set<string>();
  const info = (fields: object): void => void ('peer' in fields && peers.add(String(fields.peer)));
  const config = parseKmsConfig(mergeDocuments({ core: workspace.core }, settings), 'replica');
  const app = createKmsApp(config, { log: { ...SILENT, info } });
  cleanups.push(() => app.stop(0).then(() => rmSync(workspace.directory, { recursive: true })));
  await app.start();
  return { app, workspace, peers };
}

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
