import { createHash, randomBytes } from 'node:crypto';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { createAgentEvidence } from '../../kms/self/agent-evidence.ts';
import { createAgentCall } from '../../kms/self/agent-http.ts';
import { PROOF_KEY_NAME } from '../../lib/crypto/key-proof.ts';
import { randomP256Key } from '../../lib/crypto/p256.ts';
import { certificateReportData } from '../../lib/crypto/report-data.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { signCsr } from '../../lib/x509/csr.ts';
import type { System } from './bring-up.ts';
import { type Checks, expectEqual, expectPrpcRefusal, expectTrue, type Keep, success } from './checks.ts';
import { attestedPair, type ClientPem, machineOf, OTHER_APPS } from './clients.ts';
import { type CompleteResponse, type SessionClient, sessionClient, unixClient } from './http.ts';
import { genuineByCommand } from './verify-evidence.ts';
import type { Workspace } from './workspace.ts';

type Machine = Parameters<typeof attestedPair>[0];

/**
 * Checks the calls that bind evidence to one TLS connection. The client is the machine of the guest agent, whose
 * evidence comes from the agent's socket.
 */
export function sessionChecks(system: System, workspace: Workspace, keep: Keep): Checks {
  const session = async (client: ClientPem | null): Promise<SessionClient> =>
    keep(await sessionClient(system.kmsUrl, system.kmsCa, client));
  const agent = keep(unixClient(system.agentSocket));
  const machine: Machine = createAgentEvidence(createAgentCall(`unix:${system.agentSocket}`));
  const pair = async (): Promise<ClientPem> => {
    const { temp_ca_cert: cert, temp_ca_key: key } = success(
      await (await session(null)).post('/prpc/GetTempCaCert?json', {}),
    );
    const given = success(await agent.post('/GetKey', { path: PROOF_KEY_NAME, with_epochs: true }));
    const proofKey = {
      key: Buffer.from(String(given['key']), 'hex'),
      rootEpoch: Number(given['root_epoch']),
      appEpoch: Number(given['app_epoch']),
    };
    return attestedPair(machine, { cert: String(cert), key: String(key) }, proofKey);
  };
  const bound = async (): Promise<SessionClient> => {
    const client = await pair();
    const on = await session(client);
    const { seconds } = success(await bind(on, await proof(machine, on, client.spki, await challenge(on))));
    expectTrue(Number(seconds) > 0, 'the session is bound for no time');
    return on;
  };
  return {
    'KMS GetSessionEvidence: of the KMS, for this very TLS connection, accepted by dstack verify': async () =>
      kmsEvidence(await session(null), workspace),
    'KMS GetSessionChallenge and BindSession: the application proves itself on its connection': async () =>
      keysOf(await bound(), await session(null)),
    'BindSession refuses evidence of another connection, and a second answer': async () =>
      relayed(machine, await pair(), session),
    'SignCert on a bound connection: for its own machine only': async () =>
      certificates(await bound(), machine, machineOf(workspace, OTHER_APPS.otherApp)),
  };
}

/**
 * SHA-512("dstack-session:" ‖ exporter ‖ SubjectPublicKeyInfo of the sender of the evidence ‖ nonce)
 * (proto/dstack/kms/v1/kms.proto).
 */
function reportData(exporter: Uint8Array, spki: Uint8Array, nonce: Uint8Array): Buffer {
  return createHash('sha512').update('dstack-session:').update(exporter).update(spki).update(nonce).digest();
}

async function challenge(on: SessionClient): Promise<Buffer> {
  return Buffer.from(String(success(await on.post('/prpc/GetSessionChallenge?json', {}))['nonce']), 'hex');
}

async function proof(
  machine: Machine,
  { exporter }: SessionClient,
  spki: Uint8Array,
  nonce: Uint8Array,
): Promise<Uint8Array> {
  return encodeAttestation(await machine.attest(reportData(exporter, spki, nonce)));
}

function bind(on: SessionClient, attestation: Uint8Array): Promise<CompleteResponse> {
  return on.post('/prpc/BindSession?json', { attestation: hex(attestation) });
}

async function kmsEvidence(on: SessionClient, workspace: Workspace): Promise<void> {
  const nonce = randomBytes(32);
  const { attestation } = success(await on.post('/prpc/GetSessionEvidence?json', { nonce: hex(nonce) }));
  const expected = hex(reportData(on.exporter, on.serverSpki, nonce));
  await genuineByCommand(Buffer.from(String(attestation), 'hex'), workspace, expected);
  const short = { nonce: hex(randomBytes(15)) };
  expectPrpcRefusal(await on.post('/prpc/GetSessionEvidence?json', short), 'INVALID_ARGUMENT');
}

async function keysOf(bound: SessionClient, anonymous: SessionClient): Promise<void> {
  const { key } = success(await bound.post('/prpc/GetKey?json', { name: 'my-api-key' }));
  expectEqual(String(key).length, 64, 'length of the key');
  expectPrpcRefusal(await anonymous.post('/prpc/GetSessionChallenge?json', {}), 'UNAUTHORIZED');
}

async function relayed(
  machine: Machine,
  client: ClientPem,
  session: (client: ClientPem) => Promise<SessionClient>,
): Promise<void> {
  const [on, elsewhere] = [await session(client), await session(client)];
  expectPrpcRefusal(await bind(on, await proof(machine, elsewhere, client.spki, await challenge(on))), 'UNAUTHORIZED');
  const good = await proof(machine, on, client.spki, await challenge(on));
  success(await bind(on, good));
  expectPrpcRefusal(await bind(on, good), 'UNAUTHORIZED');
}

async function certificates(bound: SessionClient, own: Machine, other: Machine): Promise<void> {
  expectEqual((success(await signCert(bound, own))['certificate_chain'] as string[]).length, 3, 'length of the chain');
  expectPrpcRefusal(await signCert(bound, other), 'UNAUTHORIZED');
}

async function signCert(on: SessionClient, machine: Machine): Promise<CompleteResponse> {
  const key = randomP256Key(randomBytes);
  const attestation = encodeAttestation(await machine.attest(certificateReportData(key.spki)));
  const names = {
    organization: null,
    subject: 'app.example',
    subjectAltNames: ['app.example'],
    notBefore: null,
    notAfter: null,
  };
  const { csr, signature } = signCsr(
    key,
    { ...names, serverAuth: true, clientAuth: false, withAttestation: true, withAppInfo: false },
    attestation,
  );
  return on.post('/prpc/SignCert?json', { api_version: 2, csr: hex(csr), signature: hex(signature), vm_config: '' });
}
