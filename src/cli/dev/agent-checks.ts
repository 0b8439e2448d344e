import { createHash } from 'node:crypto';
import { newChallenge } from '../../attestation/verdict/challenge.ts';
import { createLocalJWKSet, type JSONWebKeySet, jwtVerify } from 'jose';
import { JWKS_PATH } from '../../kms/identity/openid-documents.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { System } from './bring-up.ts';
import { type Checks, expectEqual, expectPrpcRefusal, expectTrue, type Keep, success } from './checks.ts';
import { evidenceChecks } from './evidence-checks.ts';
import { type Client, tlsClient, unixClient } from './http.ts';
import { CHALLENGE, MACHINE_KINDS, type MachineKind } from './platforms.ts';
import { acceptedByCommand, gpusAcceptedByCommand } from './verify-evidence.ts';
import type { Workspace } from './workspace.ts';

const CONNECT = '/dstack.guestagent.v1.GuestAgent';

/** Checks every documented call of the guest agent, on each of its sockets. */
export function agentChecks(system: System, workspace: Workspace, keep: Keep): Checks {
  const socket = keep(unixClient(system.agentSocket));
  const tappd = keep(unixClient(system.tappdSocket));
  const external = keep(tlsClient(system.agentUrl, system.kmsCa, null));
  return {
    ...evidenceChecks(socket, workspace),
    'GetTlsKey: a certificate chain signed by the KMS': () => tlsKey(socket),
    'GetToken: a token that the keys of the KMS verify': () => token(socket, system),
    'Sign and Verify with each algorithm': () => signatures(socket),
    'Info, Version, GpuInfo': () => information(socket, system),
    'GetKey over Connect equals prpc': () => overConnect(socket),
    'refusals name what is wrong': () => badInput(socket),
    '/v1: GetKey, IssueCert, Attest, Info; /v0': () => bothGenerations(socket, system, workspace),
    'Tappd: DeriveKey, DeriveK256Key, TdxQuote, RawQuote, Info': () => legacy(tappd, MACHINE_KINDS[workspace.platform]),
    'external HTTPS: /attestation with a challenge, accepted by dstack verify; /health, Worker': () =>
      externalListener(external, system, workspace),
    ...(workspace.gpus > 0 && {
      'dstack verify --gpus: machine and GPUs, on the socket': () =>
        gpusAcceptedByCommand(system.agentSocket, workspace),
      'dstack verify --gpus: the same from outside': () => gpusAcceptedByCommand(system.agentUrl, workspace),
    }),
  };
}

async function tlsKey(client: Client): Promise<void> {
  const request = { subject: 'app.example', alt_names: ['app.example'], usage_client_auth: true, usage_ra_tls: true };
  const response = success(await client.post('/GetTlsKey', request));
  expectEqual((response['certificate_chain'] as string[]).length, 3, 'length of the chain');
}

async function token(client: Client, { kmsUrl, kmsCa, appId }: System): Promise<void> {
  const response = success(await client.post('/GetToken', { audience: 'vault' }));
  const kms = tlsClient(kmsUrl, kmsCa, null);
  const keys = success(await kms.get(JWKS_PATH).finally(() => kms.close())) as unknown as JSONWebKeySet;
  const { payload } = await jwtVerify(String(response['token']), createLocalJWKSet(keys), { audience: 'vault' });
  expectEqual(payload.sub, response['spiffe_id'], 'sub');
  expectTrue(String(payload.sub).endsWith(`/app/${appId}`), 'the token is of another application');
}

async function signatures(client: Client): Promise<void> {
  for (const algorithm of ['ed25519', 'secp256k1', 'secp256k1_prehashed']) {
    const [data, other] = [hex(sha256('message')), hex(sha256('another'))];
    const { signature, public_key } = success(await client.post('/Sign', { algorithm, data }));
    const signed = { algorithm, data, signature, public_key };
    expectEqual(success(await client.post('/Verify', signed))['valid'], true, algorithm);
    const { valid } = success(await client.post('/Verify', { ...signed, data: other }));
    expectEqual(valid, false, `${algorithm}, other data`);
  }
}

async function information(client: Client, { appId }: System): Promise<void> {
  const info = success(await client.post('/Info', {}));
  expectEqual(info['app_id'], appId, 'app_id');
  expectTrue(String(info['app_cert']).includes('BEGIN CERTIFICATE'), 'no app_cert');
  const tcbInfo = JSON.parse(String(info['tcb_info'])) as Record<string, unknown>;
  expectEqual(tcbInfo['development'], true, 'development in tcb_info');
  expectTrue(String(success(await client.post('/Version', {}))['version']).length > 0, 'no version');
  success(await client.post('/GpuInfo', {}));
}

async function overConnect(client: Client): Promise<void> {
  const { key } = success(await client.post(`${CONNECT}/GetKey`, { path: 'a', purpose: 'b' }));
  const connect = Buffer.from(String(key), 'base64').toString('hex');
  expectEqual(success(await client.post('/GetKey', { path: 'a', purpose: 'b' }))['key'], connect, 'key');
}

async function badInput(client: Client): Promise<void> {
  expectPrpcRefusal(await client.post('/GetQuote', { report_data: '00'.repeat(65) }), 'INVALID_ARGUMENT');
  expectPrpcRefusal(await client.post('/GetKey', { name: 'a' }), 'INVALID_ARGUMENT');
  expectPrpcRefusal(await client.post('/Sign', { algorithm: 'rsa', data: '' }), 'INVALID_ARGUMENT');
}

async function bothGenerations(client: Client, { appId }: System, workspace: Workspace): Promise<void> {
  const key = success(await client.post('/v1/GetKey', { domain: 'a', algorithm: 'ed25519' }));
  const lengths = (key['signature_chain'] as string[]).map(({ length }) => length);
  expectEqual(lengths, [130, 130], 'signature_chain');
  const { certificate_chain } = success(await client.post('/v1/IssueCert', { subject: 'a', usage_server_auth: true }));
  expectEqual((certificate_chain as string[]).length, 3, 'length of the chain');
  const { attestation } = success(await client.post('/v1/Attest', { report_data: CHALLENGE }));
  await acceptedByCommand(Buffer.from(String(attestation), 'hex'), workspace, CHALLENGE.padEnd(128, '0'));
  expectEqual(success(await client.post('/v1/Info', {}))['app_id'], appId, 'app_id');
  expectEqual((await client.post('/v1/Sign', {})).status, 404, 'status of a method of the older generation');
  expectEqual(success(await client.get('/v0/GetKey?path=a')), success(await client.get('/GetKey?path=a')), 'key');
}

async function legacy(client: Client, { roots }: MachineKind): Promise<void> {
  const key = await client.post('/prpc/Tappd.DeriveKey', { path: 'a', subject: 'a' });
  expectTrue(String(success(key)['key']).includes('BEGIN PRIVATE KEY'), 'no key');
  const k256 = success(await client.post('/prpc/Tappd.DeriveK256Key', { path: 'a' }));
  expectEqual(String(k256['k256_key']).length, 64, 'length of k256_key');
  const quote = await client.post('/prpc/Tappd.TdxQuote', { report_data: CHALLENGE });
  const raw = await client.post('/prpc/Tappd.RawQuote', { report_data: '00'.repeat(64) });
  for (const response of [quote, raw])
    if (roots.includes('tdx')) expectTrue(String(success(response)['quote']).startsWith('0400'), 'no TDX quote');
    else expectEqual(response.json()['code'], 'UNSUPPORTED_PLATFORM', 'code without TDX');
  if (roots.includes('tdx')) expectEqual(quote.json()['prefix'], 'app-data', 'prefix');
  success(await client.post('/prpc/Tappd.Info', {}));
}

async function externalListener(client: Client, { appId }: System, workspace: Workspace): Promise<void> {
  const challenge = Buffer.from(newChallenge());
  const evidence = success(await client.get(`/attestation?challenge=${challenge.toString('hex')}`));
  const bound = createHash('sha512').update('dstack-challenge:').update(challenge).digest('hex');
  expectEqual(evidence['report_data'], bound, 'report_data');
  expectEqual(evidence['app_id'], appId, 'app_id');
  await acceptedByCommand(Buffer.from(String(evidence['attestation']), 'hex'), workspace, bound);
  expectEqual((await client.get('/health')).status, 200, '/health');
  expectEqual(success(await client.post('/prpc/Worker.Info?json', {}))['app_id'], appId, 'Worker.Info');
}
