import { expect, it } from 'vitest';
import { EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import { bootEvents } from '../../../src/simulator/boot-events.ts';
import { createDevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import { machineWith, testGpus } from '../../support/attestation/gpu-machine.ts';
import { hex, toHex } from '../../support/bytes.ts';
import { cleanups } from '../../support/cleanups.ts';
import { baseUrlOf } from '../../support/http/fixture.ts';
import { call, clock, onSocket, startAgent, verifier } from '../../support/running-agent.ts';
import { ROOT_KEY, startTestKms } from '../../support/test-kms.ts';
import { SEED } from '../../support/agent-directory.ts';
import { app } from '../../support/simulator/development.ts';

const BYTES_32 = '01'.repeat(32);
const NO_HOST = { 'guest-api': { enabled: false } };
const PLAIN = { simulatorForm: false, measuresProvisioning: false, banner: [], collateral: null };
const refusal = (code: string, text: string) => ({ json: { code, error: expect.stringContaining(text) as string } });

it('no evidence is made that would leave out a part of the request', async () => {
  const { dstackSock, tappdSock } = (await startAgent({}, NO_HOST)).directory;
  for (const [socket, path, body, text] of [
    [dstackSock, '/v1/Attest', { gpu_challenge: BYTES_32, report_data: '01' }, 'report_data must be empty'],
    [dstackSock, '/v1/Attest', { session_key_sha256: BYTES_32, report_data: '01' }, 'needs gpu_challenge'],
    [dstackSock, '/GetQuote?data=01', null, 'unknown parameter `data`'],
    [dstackSock, '/GetAttestation?nonce=01&userData=01', null, 'unknown parameter `userData`'],
    [tappdSock, '/prpc/Tappd.RawQuote?json', { challenge: BYTES_32 }, 'RawQuote takes no challenge'],
  ] as const)
    expect.soft(await call(socket, `http://localhost${path}`, body)).toMatchObject(refusal('INVALID_ARGUMENT', text));
});

it.each([
  ['true', 'UNAUTHORIZED', 'keeps its measurements private, and with them its GPUs'],
  ['yes', 'INVALID_ARGUMENT', 'gpus must be true or false'],
])('a private application gives strangers nothing for gpus=%s', async (flag, code, text) => {
  const platform = { ...PLAIN, evidence: machineWith([]), gpus: testGpus(1).source };
  const { listeners } = await startAgent({ compose: { public_tcbinfo: false } }, NO_HOST, { platform });
  const url = `${baseUrlOf(listeners.external ?? expect.unreachable())}/attestation?gpus=${flag}&challenge=${BYTES_32}`;
  expect(await call(null, url)).toMatchObject(refusal(code, text));
});

it('no certificate is issued without the evidence that was asked for', async () => {
  const evidence = { ...machineWith([]) };
  const agent = await startAgent({}, NO_HOST, { platform: { ...PLAIN, evidence, gpus: testGpus(1).source } });
  evidence.attest = () => Promise.reject(new EvidenceSourceError('DEVICE_BUSY', 'the device is busy'));
  expect(await onSocket(agent, '/GetTlsKey', { subject: 'db', usage_ra_tls: true })).toMatchObject(
    refusal('RESOURCE_EXHAUSTED', 'Failed to get certificate attestation'),
  );
});

it('a caller learns for which epochs the KMS gave no keys', async () => {
  const evidence = createDevelopmentTdx({
    seed: hex(SEED),
    clock,
    app: { events: bootEvents(app, 1) },
    imageHash: hex(BYTES_32),
    vmConfig: null,
  });
  const kms = await startTestKms({ evidence });
  cleanups.push(() => kms.stop());
  const compose = { key_provider: 'kms', key_provider_id: toHex(ROOT_KEY.spki) };
  const agent = await startAgent({ kmsUrls: [kms.url], withKeys: false, compose }, NO_HOST, { verifier });
  expect(await onSocket(agent, '/GetKey', { path: 'db', app_epoch: 1 })).toMatchObject(
    refusal('NOT_READY', 'Failed to get the keys of root epoch 0, app epoch 1'),
  );
});
