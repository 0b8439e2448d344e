import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { Code, createClient } from '@connectrpc/connect';
import { createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node';
import { credentials, loadPackageDefinition, type ServiceClientConstructor } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { describe, expect, it } from 'vitest';
import { AnyOfSchema, Verifier, VerifyRequestSchema } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import { Health, HealthCheckResponse_ServingStatus } from '../../../gen/grpc/health/v1/health_pb.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import * as gpu from '../../support/attestation/gpu-machine.ts';
import { publishedApplication } from '../../support/attestation/published-application.ts';
import { cleanups } from '../../support/cleanups.ts';
import { NOW, SEED } from '../../support/development-kms.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { APP, attestationOf, CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';
import { raCertificate } from '../../support/verifier/ra-certificate.ts';
import { ONE_CHECK_FIELDS } from '../../support/verifier/one-check.ts';

const CONNECT = '/dstack.verifier.v1.Verifier/Verify';
const { machine, osImageHash, composeHash } = machineOn('tdx');
const attestation = await attestationOf(machine);
const evidenceText = JSON.stringify({ attestation });
const expected = { challenge: CHALLENGE, composeHash, osImageHash, accept: ['simulated'] };
const inSnakeCase = {
  evidence_text: evidenceText,
  challenge: CHALLENGE,
  compose_hash: composeHash,
  os_images: { any_of: ['00'.repeat(32), osImageHash] },
  accept: ['simulated'],
};

describe('one verdict', () => {
  it('over Connect, gRPC, gRPC-Web, grpc-js and prpc', async () => {
    const { url: baseUrl, client, post } = await startTestVerifier();
    const request = { evidence: Buffer.from(attestation, 'hex'), ...expected };
    const verdict = await client.verify(request);
    expect(verdict).toMatchObject({
      accepted: true,
      summary: expect.stringMatching(/^SIMULATED/) as string,
      code: '',
      undecided: false,
      simulated: true,
      application: { appId: hex(APP.appId), composeHash },
    });
    expect(verdict.checks).toContainEqual(expect.objectContaining({ name: 'os-image-hash', tier: 'affirming' }));
    expect(verdict.rows).toContainEqual(expect.objectContaining({ name: 'challenge', result: 'passed' }));
    expect(JSON.parse(verdict.claimsJson)).toMatchObject({ teeVariant: 'dstack-tdx', tcbStatus: 'UpToDate' });
    for (const transport of [createGrpcTransport({ baseUrl }), createGrpcWebTransport({ baseUrl, httpVersion: '1.1' })])
      expect(await createClient(Verifier, transport).verify(request)).toEqual(verdict);

    const { accepted, summary } = verdict;
    for (const path of ['/prpc/Verify', '/prpc/Verifier.Verify?json', CONNECT])
      expect(await post(path, inSnakeCase)).toMatchObject({ status: 200, json: { accepted, summary } });

    const definition = loadSync('dstack/verifier/v1/verifier.proto', {
      includeDirs: [join(import.meta.dirname, '../../../proto')],
    });
    const { dstack } = loadPackageDefinition(definition) as unknown as {
      dstack: { verifier: { v1: { Verifier: ServiceClientConstructor } } };
    };
    const theirs = new dstack.verifier.v1.Verifier(new URL(baseUrl).host, credentials.createInsecure());
    cleanups.push(() => theirs.close());
    const response = await new Promise((resolve) => {
      theirs['Verify']?.(request, (error: unknown, value: unknown) => resolve(error ?? value));
    });
    expect(response).toMatchObject({ accepted, summary });
    const health = await createClient(Health, createGrpcTransport({ baseUrl })).check({ service: Verifier.typeName });
    expect(health.status).toBe(HealthCheckResponse_ServingStatus.SERVING);
  });

  it('on every platform, with its image', async () => {
    const { client } = await startTestVerifier();
    for (const platform of ['tdx', 'gcp-tdx', 'nitro', 'nitro-tpm', 'sev-snp'] as const) {
      const guest = machineOn(platform);
      const request = { evidenceText: await attestationOf(guest.machine), challenge: CHALLENGE, ...ONE_CHECK_FIELDS };
      const [right, wrong] = [{ osImageHash: guest.osImageHash }, { osImageHash: '00'.repeat(32) }];
      const settings = platform === 'gcp-tdx' ? { image: { gcp_pcr0: [hex(developmentGcpPcr0())] } } : null;
      const asked = settings === null ? client : (await startTestVerifier({ settings })).client;
      expect(await asked.verify({ ...request, ...right }), platform).toMatchObject({ accepted: true, reason: '' });
      expect(await asked.verify({ ...request, ...wrong }), platform).toMatchObject({ accepted: false });
    }
  });
});

it('refuses in a normal response, and counts verdicts by outcome and code', async () => {
  const { client, url } = await startTestVerifier();
  const request = { evidenceText, ...expected };
  await client.verify(request);
  const refused = await client.verify({ ...request, composeHash: '00'.repeat(32) });
  expect(refused).toMatchObject({ accepted: false, code: 'COMPOSE_HASH_MISMATCH', undecided: false });
  expect(refused.checks).toContainEqual(
    expect.objectContaining({ name: 'compose-hash', tier: 'contraindicated', value: composeHash, code: refused.code }),
  );
  expect(await client.verify({ ...request, challenge: '01' })).toMatchObject({ code: 'REPORT_DATA_MISMATCH' });
  expect(await client.verify({ ...request, accept: [] })).toMatchObject({ accepted: false, simulated: true });
  const metrics = await (await fetch(`${url}/metrics`)).text();
  expect(metrics).toContain('dstack_verifier_verdicts_total{outcome="accepted",code=""} 0');
  expect(metrics).toContain('dstack_verifier_verdicts_total{outcome="simulated",code=""} 1');
  expect(metrics).toContain('dstack_verifier_verdicts_total{outcome="refused",code="COMPOSE_HASH_MISMATCH"} 1');
  expect(metrics).toMatch(/^dstack_collateral_/m);
  expect(metrics).toMatch(/^process_resident_memory_bytes /m);
});

it("is undecided without collateral, and refuses simulated evidence under the vendors' roots", async () => {
  const without = await startTestVerifier({ collateral: recordingJson(vendorAnswers(SEED, { now: NOW }).slice(4)) });
  expect(await without.client.verify({ evidenceText })).toMatchObject({ accepted: false, undecided: true });
  const real = await startTestVerifier({ roots: vendorRoots() });
  expect(await real.client.verify({ evidenceText })).toMatchObject({ accepted: false, claimsJson: '{}' });
});

it('takes an expect file as it is, and lets no field replace a value of it', async () => {
  const { evidence, published, measurements } = await publishedApplication();
  const { client } = await startTestVerifier({ measurements });
  const expectFile = JSON.stringify(published, null, 2);
  expect(await client.verify({ evidence, expectFile, accept: ['simulated', 'recording'] })).toMatchObject({
    accepted: true,
  });
  const otherKms = JSON.stringify({ ...published, kmsRoots: published.kmsRoots.slice(0, 1) });
  expect(await client.verify({ evidence, expectFile: otherKms })).toMatchObject({ code: 'KMS_ROOT_MISMATCH' });
  const strictFile = JSON.stringify({ ...published, strict: false });
  expect(await client.verify({ evidence, expectFile: strictFile, strict: false })).toMatchObject({ accepted: false });
  for (const more of [
    { appId: published.appId },
    { composeHash },
    { osImageHash },
    { osImageHash: 'no hex' },
    { composeHashes: { anyOf: [composeHash] } },
    { osImages: { anyOf: [osImageHash] } },
    { kmsRoots: { anyOf: published.kmsRoots } },
  ])
    await expect(client.verify({ evidence, expectFile, ...more })).rejects.toThrow('the expect file already names');
});

it('gives the TLS key only when the same machine attests it', async () => {
  const { client } = await startTestVerifier();
  const request = { evidenceText, ...expected, connection: true };
  const own = await raCertificate(machine);
  for (const serverCertificate of [certificatePem(own.der), hex(own.der), Buffer.from(own.der).toString('base64')])
    expect(await client.verify({ ...request, serverCertificate })).toMatchObject({
      accepted: true,
      tlsKey: { spki: hex(own.spki), pin: expect.stringMatching(/^sha256\/\//) as string },
    });
  const other = await raCertificate(machineOn('sev-snp').machine);
  for (const more of [{ serverCertificate: hex(other.der) }, {}]) {
    const { accepted, tlsKey } = await client.verify({ ...request, ...more });
    expect([accepted, tlsKey]).toEqual([false, undefined]);
  }
});

it('judges GPUs', async () => {
  const gpus = gpu.testGpus(2);
  const record = gpu.bootRecordOf(gpus);
  const { client } = await startTestVerifier({
    collateral: recordingJson([...vendorAnswers(SEED, { now: NOW }), ...gpus.recording()]),
    gpuRoots: [gpus.roots.device, gpus.roots.reference],
  });
  const answer = await gpu.answerWithGpus(gpu.machineWith([gpu.gpuEvent(record, 2)]), gpus, { record });
  const request = { evidenceText: answer, challenge: hex(gpu.CHALLENGE), ...ONE_CHECK_FIELDS };
  const verdict = await client.verify({ ...request, gpus: 2, gpuTolerate: ['signer-on-hold'] });
  expect(verdict).toMatchObject({ accepted: true, gpus: [{ kind: 'gpu' }, { kind: 'gpu' }] });
  expect(JSON.parse(verdict.gpus[0]?.statementJson ?? '')).toMatchObject({ claimed: { by: 'unknown-code' } });
  expect(await client.verify({ ...request, gpus: 3 })).toMatchObject({ accepted: false, gpus: [] });
});

it('applies the minimum firmware of SEV-SNP on both routes', async () => {
  const evidence = await attestationOf(machineOn('sev-snp').machine);
  const free = await (await startTestVerifier()).client.verify({ evidenceText: evidence });
  const { launch } = JSON.parse(free.claimsJson) as { launch: { cpuid: string; reportedLevels: { snp: number } } };
  const { cpuid, reportedLevels } = launch;
  for (const [snp, accepted] of [
    [reportedLevels.snp, true],
    [reportedLevels.snp + 1, false],
  ] as const) {
    const file = join(temporaryFolder(), 'minimum.json');
    writeFileSync(file, JSON.stringify([{ cpuid, ...reportedLevels, snp }]));
    const settings = { attestation: { sev_snp_tcb_requirements_file: file } };
    const { client, post } = await startTestVerifier({ settings });
    const verdict = await client.verify({ evidenceText: evidence, ...ONE_CHECK_FIELDS });
    expect(verdict).toMatchObject({ accepted, code: accepted ? '' : 'TCB_STATUS_NOT_ACCEPTED' });
    expect((await post('/verify', { attestation: evidence })).json).toMatchObject({ is_valid: accepted });
  }
});

describe('no expectation goes unchecked', () => {
  const withEvidence = (members: string): string => `{"evidence_text":${JSON.stringify(evidenceText)},${members}}`;
  const hash = `"${composeHash}"`;

  it.each(['/prpc/Verify', CONNECT])('in JSON at %s', async (path) => {
    const { post } = await startTestVerifier();
    const strings = ['expect_file', 'challenge', 'report_data', 'app_id', 'compose_hash', 'os_image_hash'];
    const lists = ['compose_hashes', 'os_images', 'kms_roots'];
    const bodies = [
      ...[...strings, 'server_certificate'].flatMap((name) => ['""', '" "', '"0x"'].map((text) => `"${name}":${text}`)),
      ...lists.flatMap((name) => ['{}', '[]', '{"any_of":[]}', '{"any_of":[""]}'].map((json) => `"${name}":${json}`)),
      `"compose":${hash}`,
      `"Compose_Hash":${hash}`,
      `"expected":{"compose_hash":${hash}}`,
      `"compose_hashes":{"any_of":[${hash}],"none_of":[${hash}]}`,
      `"compose_hash":"${'00'.repeat(32)}","compose_hash":${hash}`,
      `"compose_hash":"${'00'.repeat(32)}","composeHash":${hash}`,
      '"at":"2020-01-01T00:00:00Z"',
      '"gpus":0',
      '"strict":"yes"',
      '"accept":["simulatd"]',
      '"gpu_tolerate":["unbound"]',
      '"evidence":"00000000"',
    ].map(withEvidence);
    for (const body of [...bodies, '{}', JSON.stringify(['', evidenceText]), '{"evidence_text":"<html>"}']) {
      const { status, json } = await post(path, body);
      expect([status, String(json['code']).toUpperCase()], body.slice(-120)).toEqual([400, 'INVALID_ARGUMENT']);
    }
    expect((await post(path, withEvidence(`"composehash":${hash}`))).json).toSatisfy((json) =>
      JSON.stringify(json).includes('unknown field `composehash`: VerifyRequest has evidence, '),
    );
  });

  it.each(['/prpc/Verify', CONNECT])('null at %s gives the verdict of an absent field', async (path) => {
    const { post } = await startTestVerifier();
    const names = VerifyRequestSchema.fields.map(({ name }) => name).filter((name) => name !== 'evidence_text');
    const nulls = [...names, 'newer'].map((name) => `"${name}":null`).join();
    const { status, json } = await post(path, withEvidence(nulls));
    expect(status).toBe(200);
    expect(json['accepted']).not.toBe(true);
    expect(json['code']).toBe((await post(path, { evidence_text: evidenceText })).json['code']);
  });

  it('in the query', async () => {
    const { post, url } = await startTestVerifier();
    for (const path of ['/prpc/Verify?strict=true', '/prpc/Verify?json&stirct', `${CONNECT}?challenge=00`])
      expect((await post(path, { evidence_text: evidenceText })).status, path).toBe(400);
    expect(await (await fetch(`${url}/prpc/Verify?evidence=00`)).json()).toMatchObject({
      error: 'Verify takes POST only',
    });
  });

  it('in protobuf', async () => {
    const { client, url } = await startTestVerifier();
    const $unknown = [{ no: 99, wireType: 0, data: Uint8Array.of(1) }];
    const request = create(VerifyRequestSchema, { evidenceText, composeHashes: { anyOf: [composeHash] } });
    const send = async (body: Uint8Array): Promise<number> =>
      (await fetch(`${url}/prpc/Verify`, { method: 'POST', body: Buffer.from(body) })).status;
    const bytes = toBinary(VerifyRequestSchema, request);
    expect([await send(bytes), await send(Buffer.concat([bytes, bytes]))]).toEqual([200, 400]);
    for (const wrong of [
      { ...request, $unknown },
      { ...request, composeHashes: { ...create(AnyOfSchema, { anyOf: [composeHash] }), $unknown } },
      { ...request, composeHashes: create(AnyOfSchema) },
      { ...request, challenge: '' },
    ]) {
      await expect(client.verify(wrong)).rejects.toMatchObject({ code: Code.InvalidArgument });
      expect(await send(toBinary(VerifyRequestSchema, wrong))).toBe(400);
    }
  });
});

it('accepts no GPU when the recorded answers cannot be read', async () => {
  const gpus = gpu.testGpus(1);
  const record = gpu.bootRecordOf(gpus);
  const { client, directory } = await startTestVerifier({
    collateral: recordingJson([...vendorAnswers(SEED, { now: NOW }), ...gpus.recording()]),
    gpuRoots: [gpus.roots.device, gpus.roots.reference],
  });
  const answer = await gpu.answerWithGpus(gpu.machineWith([gpu.gpuEvent(record, 1)]), gpus, { record });
  rmSync(join(directory, 'collateral.json'));
  expect(
    await client.verify({ evidenceText: answer, challenge: hex(gpu.CHALLENGE), gpus: 1, ...ONE_CHECK_FIELDS }),
  ).toMatchObject({
    accepted: false,
    undecided: true,
    code: 'COLLATERAL_UNAVAILABLE',
    reason: expect.stringMatching(/answers about GPUs cannot be read|collateral file cannot be used/),
  });
});
