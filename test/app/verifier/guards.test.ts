import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Code } from '@connectrpc/connect';
import { expect, it, onTestFinished } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createDevelopmentGcpTdx } from '../../../src/simulator/gcp/gcp-tdx-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { MAX_REQUEST_BYTES } from '../../../src/verifier/handlers/verifier.ts';
import { clock, IMAGE, NOW, SEED } from '../../support/development-kms.ts';
import { type FakeServer, startFakeServer } from '../../support/http-fake.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE } from '../../support/images/small-image.ts';
import { APP, attestationOf, legacyMachine, machineOn } from '../../support/verifier/machines.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';
import { ONE_CHECK_FIELDS } from '../../support/verifier/one-check.ts';

async function fakeServer(): Promise<FakeServer> {
  const server = await startFakeServer();
  onTestFinished(server.close);
  return server;
}

/** Serves what the vendors publish about the machines of the seed. */
async function vendors(): Promise<FakeServer> {
  const server = await fakeServer();
  const answers = vendorAnswers(SEED, { now: NOW, publishedAt: server.url });
  server.respond = (request, response) => {
    const found = answers.find(({ url }) => url.endsWith(request.url ?? ''));
    response.writeHead(found?.status ?? 404, found?.headers).end(found?.body);
  };
  return server;
}

it('requests no URL that is sent as evidence', async () => {
  const server = await fakeServer();
  const { client } = await startTestVerifier();
  await expect(client.verify({ evidenceText: server.url })).rejects.toMatchObject({ code: Code.InvalidArgument });
  expect(server.asked).toEqual([]);
});

it('requests a URL in a certificate only from a host that the operator lists, and keeps collateral', async () => {
  const [pccs, publisher] = [await vendors(), await vendors()];
  const app = { ...APP, instanceId: Buffer.alloc(20), keyProvider: null, storageFs: '' };
  const machine = createDevelopmentGcpTdx({
    seed: SEED,
    clock,
    app,
    imageHash: IMAGE,
    ukiDigest: IMAGE,
    vmConfig: null,
    publishedAt: publisher.url,
  });
  const request = { evidenceText: await attestationOf(machine), ...ONE_CHECK_FIELDS };
  const start = (hosts: readonly string[]) =>
    startTestVerifier({
      collateral: null,
      // The root of the vTPM names its publisher too.
      roots: { ...developmentRoots(SEED), gcpTpm: machine.roots[1] },
      settings: { attestation: { urls: { pccs: pccs.url, amd_kds: pccs.url }, certificate_hosts: hosts } },
    });
  expect(await (await start([])).client.verify(request)).toMatchObject({ code: 'TPM_AK_URL_REFUSED' });
  expect(publisher.asked).toEqual([]);
  const { client } = await start([new URL(publisher.url).host]);
  expect(await client.verify(request)).toMatchObject({ accepted: true });
  const asked = [pccs.asked.length, publisher.asked.length];
  expect(await client.verify(request)).toMatchObject({ accepted: true });
  expect([pccs.asked.length, publisher.asked.length]).toEqual(asked);
});

it("fills only a hash into the operator's URL, and only for genuine evidence", async () => {
  const server = await fakeServer();
  const settings = { image_download_url: `${server.url}/mr_{OS_IMAGE_HASH}.tar.gz` };
  const { client, post, directory } = await startTestVerifier({ settings });
  const hash = hashOf(SMALL_IMAGE);
  const evidenceText = await attestationOf(legacyMachine(hash));
  const forged = evidenceText.replaceAll(hex(APP.composeHash), '00'.repeat(32));
  const path = '../'.repeat(21).padEnd(64, 'a');
  for (const attestation of [forged, await attestationOf(legacyMachine(path))])
    expect((await post('/verify', { attestation })).json).toMatchObject({ is_valid: false });
  await expect(client.verify({ evidenceText, osImageHash: path })).rejects.toThrow('osImageHash is not 32 bytes');
  expect(server.asked).toEqual([]);

  expect(await client.verify({ evidenceText, osImageHash: hash.toUpperCase() })).toMatchObject({
    accepted: false,
    undecided: true,
    reason: `OS image ${hash} cannot be had: the image server answered 404`,
  });
  expect(server.asked).toEqual([`/mr_${hash}.tar.gz`]);
  expect(readdirSync(join(directory, 'cache', 'images'))).toEqual([]);
});

it('answers others while an image is downloaded, and finishes that call when it stops', async () => {
  const server = await serveArchive(new Uint8Array());
  const waiting = new Promise<() => void>((resolve) => {
    server.respond = (_request, response) => resolve(() => response.end(archiveOf(SMALL_IMAGE)));
  });
  const { client, stop } = await startTestVerifier({
    settings: { image_download_url: `${server.url}/{OS_IMAGE_HASH}` },
  });
  const osImageHash = hashOf(SMALL_IMAGE);
  const slow = client.verify({
    evidenceText: await attestationOf(legacyMachine(osImageHash)),
    osImageHash,
    ...ONE_CHECK_FIELDS,
  });
  const send = await waiting;
  const other = await client.verify({
    evidenceText: await attestationOf(machineOn('tdx').machine),
    ...ONE_CHECK_FIELDS,
  });
  const stopped = stop(20_000);
  send();
  expect([other.accepted, (await slow).accepted]).toEqual([true, true]);
  await stopped;
});

it('refuses large and deep requests, also compressed ones', async () => {
  const { client, post, url } = await startTestVerifier();
  await expect(client.verify({ evidence: new Uint8Array(MAX_REQUEST_BYTES) })).rejects.toMatchObject({
    code: Code.ResourceExhausted,
  });
  const compressed = await fetch(`${url}/dstack.verifier.v1.Verifier/Verify`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'content-encoding': 'gzip' },
    body: gzipSync(JSON.stringify({ evidence_text: '0'.repeat(8 * MAX_REQUEST_BYTES) })),
  });
  expect(await compressed.json()).toMatchObject({ code: 'resource_exhausted' });
  const deep = '['.repeat(500_000);
  for (const path of ['/prpc/Verify', '/dstack.verifier.v1.Verifier/Verify'])
    for (const body of [`{"accept":${deep}`, { evidence_text: deep }, { evidence_text: '00', expect_file: deep }])
      expect((await post(path, body)).status).toBe(400);
  expect((await post('/verify', `{"quote":${deep}`)).status).toBe(400);
});
