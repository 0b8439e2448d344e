import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, it } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { p256KeyFromPem } from '../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../src/lib/crypto/sign-message.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { AppKeyDeriver } from '../../src/kms/keys/derive-app-keys.ts';
import {
  attestedClient,
  configOf,
  createWorkspace,
  machineOf,
  testApp,
  type Workspace,
} from '../support/development-kms.ts';
import { openWindow } from '../support/kms/admin-client.ts';
import { post, serving } from '../support/kms/onboard-client.ts';
import { restart, start, stopAll, stops, unattended } from '../support/kms/replicas.ts';
import { keys as rootKeys } from '../support/kms/root-keys.ts';
import { identityOf, portOf } from '../support/recorded-kms.ts';
import { TlsClient } from '../support/tls-client.ts';

const VECTORS = fileURLToPath(new URL('../vectors/handover/', import.meta.url));
const at = (path: string): string => join(VECTORS, path);
/** Instance id of the test machines. */
const INSTANCE = Buffer.alloc(20, 0x10);
/** Time of the recording, unix seconds. */
const RECORDED_AT = 1_797_490_179;

interface Exchange {
  readonly request: { readonly line: string; readonly body_base64: string };
  readonly answer: { readonly line: string; readonly body_base64: string };
}
interface Join {
  readonly case: string;
  readonly operator: Exchange;
  readonly connections: readonly { readonly client: string | null; readonly exchanges: readonly Exchange[] }[];
}
const recorded = JSON.parse(readFileSync(at('source/join.json'), 'utf8')) as Join;
const bodyOf = ({ answer }: Exchange): string => Buffer.from(answer.body_base64, 'base64').toString();

afterEach(stopAll);

/** Gives the answers of an existing KMS, which knows no session binding. @param change of the text of an answer */
async function startExistingKms(
  certificate: string,
  change = (answer: string): string => answer,
): Promise<{ readonly url: string; readonly calls: string[] }> {
  const answers = new Map(
    recorded.connections.flatMap(({ exchanges }) =>
      exchanges.map((exchange) => [exchange.request.line.split(' ')[1], change(bodyOf(exchange))]),
    ),
  );
  const calls: string[] = [];
  const server = createServer(
    {
      key: readFileSync(at('source/dir/rpc.key')),
      cert: readFileSync(at(certificate)),
      ca: readFileSync(at('source/dir/tmp-ca.crt')),
      requestCert: true,
      rejectUnauthorized: false,
    },
    (request, response) => {
      const path = request.url ?? '';
      const method = path.replace(/^\/prpc\/|\?json$/g, '');
      calls.push(method);
      const answer = answers.get(path);
      response.writeHead(answer === undefined ? 400 : 200, { 'Content-Type': 'application/json' });
      response.end(answer ?? JSON.stringify({ error: `Service not found: ${method}` }));
    },
  );
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  stops.push(async () => {
    server.closeAllConnections();
    server.close();
  });
  return { url: `https://localhost:${(server.address() as AddressInfo).port}`, calls };
}

/** One of our KMSs at the time of the recording. @param keys its key directory; null for an empty one */
async function startOurs(
  keys: string | null = null,
): Promise<{ readonly port: number; readonly workspace: Workspace }> {
  const workspace = createWorkspace();
  if (keys !== null) cpSync(keys, workspace.keys, { recursive: true });
  const app = createKmsApp(
    configOf(workspace, {
      image: { known_measurements: at('images.json') },
      auth_api: { type: 'file', file: { path: at('policy.json') } },
      attestation: {
        insecure_allow_external_trust_anchors: true,
        collateral_file: at('collateral.json'),
        root_ca: { tdx: at('tdx-root.pem') },
      },
    }),
    { clock: () => RECORDED_AT },
  );
  stops.push(() => app.stop(500));
  await app.start();
  return { port: portOf(app), workspace };
}

const expected = JSON.parse(bodyOf(recorded.operator)) as { readonly k256_pubkey: string };

it('joins an existing KMS with the answers that one recorded', async () => {
  const source = await startExistingKms('source/server-chain.pem');
  const { port, workspace } = await startOurs();
  const request = { source_url: source.url, domain: 'localhost', expected_k256_pubkey: expected.k256_pubkey };
  expect(await post(port, 'Onboard', request)).toEqual({ status: 200, body: expected });
  for (const file of ['root-ca.key', 'root-k256.key', 'tmp-ca.key'])
    expect(readFileSync(join(workspace.keys, file)).equals(readFileSync(at(`source/dir/${file}`))), file).toBe(true);
  expect(source.calls).toEqual(['GetTempCaCert', 'GetSessionEvidence', 'GetKmsKey']);
});

it('gives 100 applications the keys that the existing KMS gives them, and so does who joins it', async () => {
  const apps = Array.from({ length: 100 }, (_, i) => testApp(`app ${i}`));
  const source = await startExistingKms('source/server-chain.pem');
  const { port, workspace } = await startOurs();
  const request = { source_url: source.url, domain: 'localhost', expected_k256_pubkey: expected.k256_pubkey };
  expect(await post(port, 'Onboard', request)).toMatchObject({ status: 200 });

  // The joined keys move to a machine of the development platform, which the test applications are registered for.
  const first = await start({}, apps);
  cpSync(workspace.keys, first.workspace.keys, { recursive: true });
  const url = `https://localhost:${portOf(await restart(first))}`;
  const second = await start(unattended(expected.k256_pubkey, [url]), apps);
  const served = await serving(second.app);

  const deriver = new AppKeyDeriver({
    ...rootKeys,
    rootCaKey: p256KeyFromPem(readFileSync(at('source/dir/root-ca.key'), 'utf8')),
    k256: new K256Key(readFileSync(at('source/dir/root-k256.key'))),
  });
  for (const app of apps) {
    const client = await attestedClient(served, machineOf(app));
    expect((await client.call('GetAppKey', { api_version: 1 })).json()).toMatchObject({
      k256_key: hex(deriver.k256(app.appId, 0).key.scalar),
      k256_signature: hex(deriver.k256(app.appId, 0).signature),
      env_crypt_key: hex(deriver.environment(app.appId, 0).secret),
      disk_crypt_key: hex(deriver.disk(app.appId, 0, INSTANCE)),
    });
    client.close();
  }
}, 120_000);

it.each([
  ['debug', /debug/i],
  ['foreign-root', /attestation of the KMS was refused/],
  ['no-evidence', /carries no attestation/],
])('sends nothing to an existing KMS whose evidence is unacceptable: %s', async (name, text) => {
  const source = await startExistingKms(`source/servers/${name}.pem`);
  const { port, workspace } = await startOurs();
  const answer = await post(port, 'Onboard', { source_url: source.url, domain: 'localhost' });
  expect(answer).toMatchObject({ status: 400, body: { code: 'UNAUTHORIZED', error: expect.stringMatching(text) } });
  expect(source.calls).toEqual([]);
  expect(readdirSync(workspace.keys)).toEqual(['.lock']);
});

it('keeps no keys that are not those of the certificates which the source publishes', async () => {
  const source = await startExistingKms('source/server-chain.pem', (answer) => {
    const { keys, ...others } = JSON.parse(answer) as { temp_ca_key: string; keys?: object[] };
    const exchanged = keys?.map((pair) => ({ ...pair, ca_key: others.temp_ca_key }));
    return JSON.stringify({ ...others, keys: exchanged });
  });
  const { port, workspace } = await startOurs();
  const request = { source_url: source.url, domain: 'localhost', expected_k256_pubkey: expected.k256_pubkey };
  expect(await post(port, 'Onboard', request)).toMatchObject({
    status: 400,
    body: { error: expect.stringMatching(/the keys of the source do not match its certificates/) },
  });
  expect(source.calls).toContain('GetKmsKey');
  expect(readdirSync(workspace.keys)).toEqual(['.lock']);
});

it('gives an existing KMS that joins it the answers that one took', async () => {
  const joins = JSON.parse(readFileSync(at('joiner/joins.json'), 'utf8')) as readonly Join[];
  const { port, workspace } = await startOurs(at('joiner/dir'));
  await openWindow(workspace);
  const replayed = joins.find((other) => other.case === 'an existing KMS joins ours');
  expect(replayed?.connections).toHaveLength(2);
  for (const { client, exchanges } of replayed?.connections ?? []) {
    const connection = new TlsClient(port, client === null ? null : identityOf(readFileSync(at(client), 'utf8')));
    for (const exchange of exchanges) {
      const { line, body_base64: body } = exchange.request;
      const answer = await connection.send('POST', line.split(' ')[1] ?? '', Buffer.from(body, 'base64'), {});
      expect({ status: answer.status, body: answer.body.toString() }).toEqual({ status: 200, body: bodyOf(exchange) });
    }
    connection.close();
  }
});
