import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../../src/lib/crypto/report-data.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { createDevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { writeDevelopmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { IMAGE, launchMeasurements, NOW, SEED } from '../../support/development-kms.ts';
import {
  answerWithGpus,
  APP_ID,
  COMPOSE,
  bootRecordOf,
  gpuEvent,
  machineWith,
  testGpus,
} from '../../support/attestation/gpu-machine.ts';
import { verify } from '../../support/cli/machines.ts';
import { hex } from '../../support/vectors.ts';

const GPUS = testGpus(2);
const RECORD = bootRecordOf(GPUS);
const MACHINE = machineWith([gpuEvent(RECORD, 2)]);
const directory = mkdtempSync(join(tmpdir(), 'verify-gpus-'));
const at = (name: string): string => join(directory, name);
const trust = {
  collateral: at('collateral.json'),
  roots: ['tdx-root.pem', 'gpu.pem', 'rim.pem'].map(at),
  knownMeasurements: at('images.json'),
};
const known = { compose: at('app-compose.json'), osImage: hex(IMAGE) };

beforeAll(() => {
  writeFileSync(known.compose, COMPOSE);
  writeDevelopmentRoots(directory, SEED);
  writeFileSync(at('gpu.pem'), certificatePem(GPUS.roots.device));
  writeFileSync(at('rim.pem'), certificatePem(GPUS.roots.reference));
  writeFileSync(at('images.json'), JSON.stringify({ [hex(IMAGE)]: [launchMeasurements(IMAGE)] }));
  writeFileSync(at('collateral.json'), recordingJson([...vendorAnswers(SEED, { now: NOW }), ...GPUS.recording()]));
});

/** The page of a machine with two GPUs, as its guest agent serves it. */
async function pageOf(query: URLSearchParams): Promise<string> {
  const challenge = Buffer.from(query.get('challenge') ?? '', 'hex');
  if (query.get('gpus') !== 'true') {
    const evidence = await MACHINE.attest(taggedReportData(REPORT_DATA_TAG.appData, challenge));
    return JSON.stringify({ attestation: hex(encodeAttestation(evidence)) });
  }
  return answerWithGpus(MACHINE, GPUS, { record: RECORD, challenge });
}

/** @param hasGpus false for an agent that refuses the question */
async function serve(hasGpus: boolean): Promise<string> {
  const server = createServer((request, response) => {
    const { searchParams } = new URL(request.url ?? '', 'http://localhost');
    if (!hasGpus && searchParams.has('gpus')) return void response.writeHead(400).end('{"error":"no GPUs"}');
    void pageOf(searchParams).then((page) => response.end(page));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it('asks a machine for its GPUs, and says how sure each statement is', async () => {
  const { status, lines } = await verify({ trust }, await serve(true), { gpus: '2', ...known });
  const text = lines.join('\n');
  expect([status, lines[0]]).toEqual([
    0,
    'SIMULATED, application, operating system and GPUs as expected, connection not checked',
  ]);
  expect(text).toMatch(/passed +GPUs +2, see below/);
  expect(text).toMatch(/passed +challenge/);
  expect(text.match(/GPU {7}GH100 \d+, driver 550\.90\.07, VBIOS 96\.00\.9F\.00\.01/g)).toHaveLength(2);
  for (const group of ['proven', 'claimed', 'unproven']) expect(text).toMatch(new RegExp(`^  ${group} +\\w`, 'm'));
});

it('has the same in JSON', async () => {
  const { lines } = await verify({ trust }, await serve(true), { gpus: '2', json: true, ...known });
  expect(JSON.parse(lines[0] ?? '')).toMatchObject({
    accepted: true,
    gpus: [
      {
        proven: { chip: 'GH100', measurements: { result: 'match' } },
        claimed: { by: 'expected-code', confidentialComputing: 'on', developerTools: false },
        unproven: ['not-relayed', 'still-plugged-in', 'what-runs-on-it'],
      },
      {},
    ],
  });
});

it('refuses another number of GPUs, and a machine without any, with status 1', async () => {
  for (const [count, hasGpus, code] of [
    ['1', true, 'GPU_COUNT_MISMATCH'],
    ['3', true, 'GPU_COUNT_MISMATCH'],
    ['2', false, 'GPU_NOT_ATTESTED'],
  ] as const) {
    const { status, lines } = await verify({ trust }, await serve(hasGpus), { gpus: count });
    expect([status, lines[0]]).toEqual([1, expect.stringContaining(`REFUSED ${code}`)]);
  }
});

it('judges an answer that was kept, which proves no more than that it was made once', async () => {
  const challenge = 'ab'.repeat(32);
  writeFileSync(at('answer.json'), await pageOf(new URLSearchParams({ challenge, gpus: 'true' })));
  const kept = await verify({ trust }, at('answer.json'), { gpus: '2' });
  expect([kept.status, kept.lines.join('\n')]).toEqual([0, expect.stringMatching(/not checked +challenge/)]);
  const asked = await verify({ trust }, at('answer.json'), { gpus: '2', challenge });
  expect([asked.status, asked.lines.join('\n')]).toEqual([0, expect.stringMatching(/passed +challenge/)]);
  const other = await verify({ trust }, at('answer.json'), { gpus: '2', challenge: 'cd'.repeat(32) });
  expect([other.status, other.lines[0]]).toEqual([1, expect.stringContaining('GPU_BINDING_MISMATCH')]);
});

it('shows where a machine has GPUs that nobody asked about', async () => {
  const { status, lines } = await verify({ trust }, await serve(true));
  expect([status, lines.join('\n')]).toEqual([0, expect.stringMatching(/not checked +GPUs [^]*--gpus 2/)]);
});

it('an application id names no code that could vouch for GPUs', async () => {
  const { lines } = await verify({ trust }, await serve(true), { gpus: '2', appId: APP_ID, osImage: known.osImage });
  expect(lines.join('\n')).toMatch(/warning +GPUs/);
});

it('accepts a signer on hold only when told to, and then says so', async () => {
  const statusOf = (serial: string): 'on-hold' | 'good' => (serial === '04' ? 'on-hold' : 'good');
  const published = createDevelopmentGpus({ seed: SEED, count: 2, clock: () => NOW, statusOf }).recording();
  writeFileSync(at('hold.json'), recordingJson([...vendorAnswers(SEED, { now: NOW }), ...published]));
  const tolerating = async (...gpuTolerate: string[]): Promise<string> =>
    (await verify({ trust }, await serve(true), { gpus: '2', collateral: at('hold.json'), gpuTolerate })).lines.join(
      '\n',
    );
  expect(await tolerating('9', 'trailing-zeros')).toMatch(/^REFUSED CERTIFICATE_REVOKED/);
  expect(await tolerating('signer-on-hold')).toMatch(/^SIMULATED[^]*except +NVIDIA has put a signer/);
});

it.each([
  { gpus: '0' },
  { gpus: 'two' },
  { gpus: '2', challenge: 'ab' },
  { gpus: '2', gpuTolerate: ['everything'] },
  { gpuTolerate: ['unbound'] },
])('refuses %j as a mistake', async (options) => {
  writeFileSync(at('good.json'), await answerWithGpus(MACHINE, GPUS, { record: RECORD }));
  expect(await verify({ trust }, at('good.json'), options)).toEqual({ status: 2, lines: [] });
});
