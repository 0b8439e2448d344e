import assert from 'node:assert/strict';
import { createPrivateKey, hash, hkdfSync, randomBytes, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { decodeAttestation } from '../../../dist/src/attestation/wire/decode.js';
import { check } from '../check.mjs';
import { assertClaim } from './signatures.mjs';

const hex = (bytes) => Buffer.from(bytes).toString('hex');

/** Each part behind its length (notes/guest-api-v1.md section 5). */
function withLengths(...parts) {
  const framed = parts.map((part) => {
    const bytes = Buffer.concat([Buffer.alloc(4), Buffer.from(part)]);
    bytes.writeUInt32BE(bytes.length - 4);
    return bytes;
  });
  return Buffer.concat(framed);
}

/** Tests every call of the client for `/v1`, which upstream's SDK 0.6 names `DstackClient`. */
export async function v1ClientChecks(system, DstackClient) {
  const client = new DstackClient(system.agentSocket);

  for (const algorithm of ['secp256k1', 'ed25519'])
    await check(`v1 getKey with ${algorithm}: the documented key, signed up to the KMS root`, async () => {
      const answer = await client.getKey(system.keyName, algorithm);
      const info = withLengths('dstack-guest-v1-key', algorithm, system.keyName);
      const expected = hkdfSync('sha256', Buffer.from(system.applicationKey, 'hex'), 'dstack-guest-v1', info, 32);
      assert.equal(hex(answer.key), hex(expected));
      const claim = withLengths('dstack-guest-v1-key-claim', algorithm, system.keyName, answer.public_key);
      assertClaim(answer.signature_chain, claim, system);
      assert.deepEqual(await client.getKey(system.keyName, algorithm, 0, 0), answer);
    });
  await check('v1 getKey: a later epoch and an unknown algorithm fail', async () => {
    await assert.rejects(client.getKey(system.keyName, 'ed25519', 0, 1));
    await assert.rejects(client.getKey(system.keyName, 'rsa'));
  });

  await check('v1 issueCert: key and chain up to the CA of the KMS', async () => {
    const { key, certificate_chain: chain } = await client.issueCert({ subject: 'v1', altNames: ['interop.example'] });
    const certificates = chain.map((pem) => new X509Certificate(pem));
    assert.ok(certificates[0].checkPrivateKey(createPrivateKey(key)));
    assert.equal(certificates[0].subjectAltName, 'DNS:interop.example');
    certificates.slice(1).forEach((issuer, index) => assert.ok(certificates[index].verify(issuer.publicKey)));
    assert.equal(certificates.at(-1).fingerprint256, new X509Certificate(readFileSync(system.kmsCa)).fingerprint256);
  });

  await check('v1 attest: the challenge is in the evidence', async () => {
    const challenge = randomBytes(32);
    const { attestation, boottime_gpu_evidence: gpus } = await client.attest(challenge, true);
    assert.equal(hex(decodeAttestation(attestation).stack.reportData), hex(challenge).padEnd(128, '0'));
    assert.deepEqual(gpus, []);
  });
  await check('v1 attestGpu: a machine without GPUs fails', () => assert.rejects(client.attestGpu(randomBytes(32))));

  await check('v1 info', async () => {
    const info = await client.info();
    assert.equal(hex(info.app_id), system.appId);
    assert.equal(hex(info.compose_hash), hash('sha256', info.app_compose));
    assert.equal(JSON.parse(info.app_compose).runner, 'docker-compose');
  });
  await check('v1 version', async () => assert.match((await client.version()).version, /^\d+\.\d+\.\d+/));
}
