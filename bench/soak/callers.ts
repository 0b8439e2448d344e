import { randomInt, randomUUID, X509Certificate } from 'node:crypto';
import { decodeJwt } from 'jose';
import { attestedPair, machineOf } from '../../src/cli/dev/clients.ts';
import { type Client, sessionClient, tlsClient, unixClient } from '../../src/cli/dev/http.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { unverifiedAppInfo } from '../../src/attestation/evidence/measurements.ts';
import { OWN_VIEW } from '../../src/kms/self/own-evidence.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { cancellingCallers } from './cancellations.ts';
import type { SoakedServices } from './services.ts';

const KEY_NAMES = 5_000;

export interface Outcome {
  /** A key's name and value. The same name must always have the same value, and no other name may have it. */
  readonly key?: readonly [string, unknown];
  /** Identifies the audit record that must exist: an instance id, a serial number or the id of a token. */
  readonly release?: string;
}

export interface Caller {
  readonly name: string;
  readonly perSecond: number;
  readonly needsPolicy: boolean;
  readonly call: () => Promise<Outcome>;
}

export async function callersOf(workspace: Workspace, services: SoakedServices): Promise<Caller[]> {
  const { system, replicas, agents } = services;
  const anonymous = tlsClient(system.kmsUrl, system.kmsCa, null);
  const { temp_ca_cert: cert, temp_ca_key: key } = await post(anonymous, '/prpc/GetTempCaCert?json', {});
  await anonymous.close();
  const boot = async (url: string): Promise<Outcome> => {
    const machine = machineOf(workspace, system);
    const { instanceId } = unverifiedAppInfo(await machine.attest(new Uint8Array(64)), OWN_VIEW);
    const client = await sessionClient(
      url,
      system.kmsCa,
      await attestedPair(machine, { cert: String(cert), key: String(key) }),
    );
    const keys = await post(client, '/prpc/GetAppKey?json', { api_version: 1 }).finally(() => client.close());
    return { key: ['of the application', keys['k256_key']], release: hex(instanceId) };
  };
  const pair = await attestedPair(machineOf(workspace, system), { cert: String(cert), key: String(key) });
  return [
    ...cancellingCallers(services, pair),
    ...replicas.map(({ url }) => ({ name: 'boot', perSecond: 1, needsPolicy: true, call: () => boot(url) })),
    ...agents.flatMap(({ socket }) => {
      const agent = unixClient(socket);
      return [
        { name: 'key', perSecond: 10, needsPolicy: false, call: () => getKey(agent) },
        { name: 'certificate', perSecond: 0.5, needsPolicy: true, call: () => getCertificate(agent) },
        { name: 'token', perSecond: 0.5, needsPolicy: true, call: () => getToken(agent) },
      ];
    }),
  ];
}

async function getKey(agent: Client): Promise<Outcome> {
  const path = String(randomInt(KEY_NAMES));
  return { key: [path, (await post(agent, '/GetKey', { path }))['key']] };
}

async function getCertificate(agent: Client): Promise<Outcome> {
  const { certificate_chain: chain } = await post(agent, '/GetTlsKey', { subject: 'soak', usage_client_auth: true });
  return { release: new X509Certificate(String([chain].flat()[0])).serialNumber.toLowerCase() };
}

/** A new audience makes the agent ask the KMS. */
async function getToken(agent: Client): Promise<Outcome> {
  const { token } = await post(agent, '/GetToken', { audience: randomUUID() });
  return { release: String(decodeJwt(String(token)).jti) };
}

async function post(client: Pick<Client, 'post'>, path: string, message: object): Promise<Record<string, unknown>> {
  const response = await client.post(path, message);
  if (response.status !== 200) throw new Error(`status ${response.status}: ${response.text.replaceAll(/\s+/g, ' ')}`);
  return response.json();
}
