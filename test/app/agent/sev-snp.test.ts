// On SEV-SNP the agent refuses what a KMS cannot (spec/key-release.md section 5.4).
import { createHmac, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { createAgentEvidence } from '../../../src/kms/self/agent-evidence.ts';
import { createAgentCall } from '../../../src/kms/self/agent-http.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { bytes } from '../../support/agent-fixture.ts';
import { everyPlatform } from '../../support/any-platform.ts';
import { cleanups } from '../../support/cleanups.ts';
import { clock } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { verifier } from '../../support/kms/rotation.ts';
import { RunningApplication } from '../../support/kms/running-application.ts';
import { call } from '../../support/running-agent.ts';

const refused = (text: string) => ({ code: 'INVALID_ARGUMENT', error: expect.stringContaining(text) });
const reportDataIn = ({ attestation }: { readonly attestation?: unknown }): string =>
  hex(decodeAttestation(bytes(String(attestation))).stack.reportData);
const RELEASED = { GetKey: 'released', GetAppKey: 'released' };

it("attests 32 bytes of a visitor's, and no more, by any method", async () => {
  const running = await RunningApplication.start('sev-snp');
  const [free, tooLong] = [hex(randomBytes(32)), `${'00'.repeat(32)}01`];
  for (const method of ['Attest', 'v0/Attest', 'v1/Attest', 'GetQuote']) {
    for (const report_data of [hex(randomBytes(64)), tooLong])
      expect(await running.ask(method, { report_data }), method).toEqual(refused('only the first 32 bytes'));
    expect(reportDataIn(await running.ask(method, { report_data: free }))).toBe(free.padEnd(128, '0'));
    expect(await running.ask(method, { challenge: hex(randomBytes(64)) })).toHaveProperty('attestation');
  }
  const overConnect = await running.ask('dstack.guestagent.v1.GuestAgent/Attest', {
    reportData: randomBytes(64).toString('base64'),
  });
  expect(overConnect).toMatchObject({ code: 'invalid_argument' });
  const documented = await call(running.files.dstackSock, `http://localhost/GetQuote?report_data=${tooLong}`);
  expect(documented.json).toMatchObject({ code: 'UNSUPPORTED_PLATFORM' });
});

it('lets no other field bring the bytes of a visitor along', async () => {
  const running = await RunningApplication.start('sev-snp');
  const [report_data, other] = [hex(randomBytes(64)), randomBytes(64)];
  const { key } = await running.proofKey();
  const proofOf = (data: Uint8Array): string => createHmac('sha256', key).update(data).digest('hex');
  for (const more of [{ site_statement: report_data }, { challenge: '01' }, { proof: '01' }, { proof: proofOf(other) }])
    expect(await running.ask('Attest', { report_data, ...more })).toEqual(refused(Object.keys(more).join()));
  expect(reportDataIn(await running.ask('Attest', { report_data, proof: proofOf(bytes(report_data)) }))).toBe(
    report_data,
  );
});

it("puts evidence only into the certificate of a client's random key", async () => {
  const running = await RunningApplication.start('sev-snp');
  const [server, client] = [{ usage_server_auth: true }, { usage_client_auth: true }];
  const tappd = async (request: object) =>
    (await call(running.files.tappdSock, 'http://localhost/prpc/DeriveKey', request)).json;
  for (const usages of [server, { ...server, ...client }, {}]) {
    const request = { usage_ra_tls: true, ...usages };
    for (const method of ['GetTlsKey', 'v1/IssueCert'])
      expect(await running.ask(method, request)).toEqual(refused('usage_ra_tls'));
    expect(await tappd({ ...request, random_seed: true })).toEqual(refused('usage_ra_tls'));
  }
  expect(await tappd({ path: 'a', usage_ra_tls: true, ...client })).toEqual(refused('usage_ra_tls'));
  expect(await running.released({ identity: await running.certificate(client) })).toEqual(RELEASED);
  const ofServer = await running.certificate({ ...server, ...client, usage_ra_tls: false });
  expect(await running.released({ identity: ofServer })).toEqual({
    GetKey: expect.stringContaining('No attestation'),
    GetAppKey: expect.stringContaining('No attestation'),
  });
});

it('serves a client of the KMS that has the whole socket', async () => {
  const running = await RunningApplication.start('sev-snp');
  const evidence = createAgentEvidence(createAgentCall(`unix:${running.files.dstackSock}`));
  expect(await running.released({ evidence })).toMatchObject(RELEASED);
});

it('serves a KMS that runs beside it', async () => {
  const running = await RunningApplication.start('sev-snp');
  const evidence = { source: 'agent', agent_address: `unix:${running.files.dstackSock}` };
  const kms = new Replica();
  kms.core = { ...everyPlatform(kms.workspace), evidence, insecure_skip_self_authorization: true };
  kms.policy = '{}';
  await kms.start();
  expect(await kms.newest()).toHaveProperty('ca_pubkey');
});

it('serves our agent in a container, which keeps the rule, also where the proof key is not declared', async () => {
  const running = await RunningApplication.start('sev-snp');
  running.edit({ declaredKeys: ['db'], enforceDeclaredKeys: true });
  await running.startAgent({ write_keys_file: true });
  expect(readFileSync(running.files.keysFile, 'utf8')).toContain('"db"');
  const socket = running.path('container.sock');
  const settings = {
    default: { core: { platform: 'agent', agent_socket: running.files.dstackSock } },
    internal: { address: `unix:${socket}` },
    'internal-v0': { enabled: false },
    'guest-api': { enabled: false },
    external: { tls: 'ra-tls' },
  };
  const container = createGuestAgentApp(running.files.config(settings), { verifier, clock });
  cleanups.push(() => container.stop(0));
  const address = (await container.start()).external?.address;
  // The key of its own public port stays in the process, so that certificate has evidence.
  const publicUrl = `https://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}/attestation?challenge=01`;
  expect((await call(null, publicUrl)).json).toHaveProperty('attestation');
  const ask = async (method: string, request: object) =>
    (await call(socket, `http://localhost/${method}`, request)).json;
  expect(await ask('GetToken', { audience: 'vault' })).toHaveProperty('token');
  expect(await ask('GetTlsKey', { usage_server_auth: true })).toHaveProperty('certificate_chain');
  expect(await ask('Attest', { challenge: '01' })).toHaveProperty('attestation');
  expect(await ask('Attest', { report_data: hex(randomBytes(64)) })).toEqual(refused('only the first 32 bytes'));
});
