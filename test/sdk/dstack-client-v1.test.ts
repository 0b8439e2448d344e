import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { bytes, hex } from '../support/agent-fixture.ts';
import { startAgent } from '../support/running-agent.ts';

async function connect(): Promise<DstackClientV1> {
  return new DstackClientV1((await startAgent()).directory.dstackSock);
}

it('gets the keys of notes/guest-api-v1.md section 15.3, with their public keys and epochs', async () => {
  const client = await connect();
  const wallet = await client.getKey('wallet', 'secp256k1', { rootEpoch: 0, appEpoch: 0 });
  expect([hex(wallet), hex(wallet.public_key), wallet.root_epoch, wallet.app_epoch]).toEqual([
    '3eef50886741de9728c9aca86faa1f972b9769cd405e9f11f32a0504b15b74c9',
    '033770227604619366f5de330e39aed186f7957e7f4c8e8970c564787548191f0b',
    0,
    0,
  ]);
  expect(hex(await client.getKey('wallet', 'ed25519'))).toBe(
    '8ef9a05184df708b9f7d1c721303e4fa61c3da964f3d36aee73708323e980be3',
  );
});

it('gets certificates, evidence and the description of the application', async () => {
  const client = await connect();
  const tls = await client.issueCert({ subject: 'a.example', usageRaTls: true });
  expect(new X509Certificate(tls.certificate_chain[0] ?? '').subject).toBe('CN=a.example');
  const evidence = await client.attest('challenge', { includeBoottimeGpuEvidence: true });
  expect(decodeAttestation(bytes(evidence.attestation)).stack.reportData.subarray(0, 9)).toEqual(
    Uint8Array.from(Buffer.from('challenge')),
  );
  expect(evidence.boottime_gpu_evidence).toEqual([]);
  const info = await client.info();
  expect(info.app_name).toBe('test-app');
  expect(JSON.parse(info.app_compose)).toMatchObject({ name: 'test-app' });
  expect((await client.version()).version).toMatch(/^\d+\.\d+\.\d+/);
});

it('passes on why there is no evidence of GPUs', async () => {
  const client = await connect();
  await expect(client.attestGpu(new Uint8Array(32))).rejects.toMatchObject({ name: 'DstackError' });
  await expect(client.attestGpu(new Uint8Array(31))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});
