// Every call of docs/api.md gives the same fields, values and codes by prpc, Connect and gRPC, and on its plain URL.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Worker } from '../../gen/dstack/guestagent/v1/worker_pb.ts';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../gen/dstack/kms/v1/onboard_pb.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { DSTACK } from '../support/kms-process.ts';
import { scratch } from '../support/native/addon.ts';
import { callBy, fetchJson, type Fields, PROTOCOLS, sameInAll, withoutEmpty } from '../support/three-protocols.ts';
import { unhex } from '../support/vectors.ts';

vi.setConfig({ testTimeout: 240_000 });

const DATA = unhex('1234deadbeef');

async function developmentSystem(awaited: RegExp, ...options: string[]) {
  const folder = await scratch();
  const [kmsPort, agentPort] = [await sparePort(), await sparePort()];
  const words = ['dev', '--dir', folder, '--kms-port', `${kmsPort}`, '--agent-port', `${agentPort}`, ...options];
  const dev = spawn(process.execPath, [...DSTACK.slice(1), ...words]);
  const ended = once(dev, 'exit');
  onTestFinished(async () => void (dev.kill(), await ended));
  let output = '';
  for (const stream of [dev.stdout, dev.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
  const says = (text: RegExp) => vi.waitFor(() => expect(output).toMatch(text), { timeout: 90_000 });
  await says(awaited);
  const pem = (name: string) => readFileSync(join(folder, 'clients', name), 'utf8');
  return {
    says,
    socket: { url: 'http://localhost', socketPath: join(folder, 'agent/dstack.sock') },
    outside: { url: `http://127.0.0.1:${agentPort}` },
    onboard: { url: `http://127.0.0.1:${kmsPort}` },
    kms: (client: string | null) => ({
      url: `https://localhost:${kmsPort}`,
      tls: { ca: pem('kms-ca.pem'), ...(client && { cert: pem(`${client}.pem`), key: pem(`${client}.key`) }) },
    }),
  };
}

/** Keeps only the length of fields that are new in each response. */
const lengthsOf =
  (...names: string[]) =>
  (fields: Fields) =>
    Object.fromEntries(
      Object.entries(fields).map(([name, value]) => [name, names.includes(name) ? String(value).length : value]),
    );
/** Leaves out the age, and the quote's signature, which is new each time. */
function unsigned({ age_seconds: _age, ...fields }: Fields): Fields {
  return JSON.parse(JSON.stringify(fields).replaceAll(String(fields['quote']).slice(1272, 1400), ''));
}
const inHex = (base64: unknown) => Buffer.from(String(base64), 'base64').toString('hex');

it('has a test below for each call of the page', () => {
  const page = readFileSync(join(import.meta.dirname, '../../docs/api.md'), 'utf8');
  const called = [...page.matchAll(/https?:\/\/(?:localhost|127\.0\.0\.1)\S*[/.]([a-zA-Z]+)\b(?![/.])/g)];
  expect([...new Set(called.map(([, name = '']) => name.toLowerCase()))].toSorted().join(' ')).toBe(
    'attestation bootstrap finish getattestation getevidence getkey getquote gettlskey',
  );
});

it('the agent and the KMS on TDX', async () => {
  const { socket, outside, kms } = await developmentSystem(/^ready$/m);
  const { key } = await sameInAll(socket, GuestAgent.method.getKey, { path: 'my-api-key' });
  expect(key).toMatch(/^[0-9a-f]{64}$/);

  // Each call makes a new key and certificate, so only their number can be compared.
  await sameInAll(socket, GuestAgent.method.getTlsKey, { subject: 'app.example' }, (fields) => {
    expect(Object.keys(fields)).toEqual(['key', 'certificate_chain']);
    return { blocks: JSON.stringify(fields).match(/BEGIN [A-Z ]+/g) };
  });

  const quote = await sameInAll(socket, GuestAgent.method.getQuote, { reportData: DATA }, unsigned);
  // The four registers begin at byte 376 of a version 4 quote.
  expect([0, 1, 2, 3].map((index) => quote[`rtmr${index}`]).join('')).toBe(String(quote['quote']).slice(752, 1136));
  const url = '/GetQuote?report_data=0x1234deadbeef&encoding=';
  expect(unsigned((await fetchJson(socket, `${url}hex`)).json)).toEqual(unsigned(quote));
  const { json: plain } = await fetchJson(socket, `${url}base64`);
  expect(unsigned(quote)).toMatchObject(unsigned({ ...plain, quote: inHex(plain['quote']) }));
  expect(await sameInAll(socket, GuestAgent.method.getQuote, { reportData: new Uint8Array(65) })).toMatchObject({
    code: 'INVALID_ARGUMENT',
    grpcCode: 'InvalidArgument',
  });
  expect(await sameInAll(socket, GuestAgent.method.getAttestation, { userData: DATA })).toEqual({
    error: 'A Nitro attestation document is not available on Intel TDX; use GetQuote or Attest',
    code: 'UNSUPPORTED_PLATFORM',
    grpcCode: 'FailedPrecondition',
  });

  for (const [request, query] of [
    [{ challenge: unhex('1234') }, '?challenge=1234'],
    [{}, ''],
  ] as const) {
    const evidence = await sameInAll(outside, Worker.method.getEvidence, request, unsigned);
    const { json } = await fetchJson(outside, `/attestation${query}`);
    expect(json).toMatchObject({ challenge: query.slice(11), fresh: query !== '' });
    expect(unsigned(withoutEmpty({ ...json, quote: inHex(json['quote']) }))).toEqual(unsigned(evidence));
  }

  const fromKms = (client: string | null) => sameInAll(kms(client), KMS.method.getKey, { name: 'my-api-key' });
  expect(await fromKms('app')).toEqual({ key });
  for (const [client, code, grpcCode] of [
    [null, 'UNAUTHORIZED', 'Unauthenticated'],
    ['unlisted', 'MEASUREMENT_NOT_FOUND', 'PermissionDenied'],
    ['declared', 'KEY_NOT_FOUND', 'NotFound'],
    ['no-collateral', 'INTERNAL_ERROR', 'Unavailable'],
  ] as const)
    expect(await fromKms(client)).toEqual({ error: expect.any(String), code, grpcCode });
});

it('the agent in a Nitro Enclave', async () => {
  const { socket } = await developmentSystem(/^ready$/m, '--platform', 'nitro');
  const { document } = await sameInAll(
    socket,
    GuestAgent.method.getAttestation,
    { userData: DATA },
    lengthsOf('document'),
  );
  const { json } = await fetchJson(socket, '/GetAttestation?user_data=0x1234deadbeef');
  for (const each of [document, inHex(json['document'])]) expect(each).toContain('461234deadbeef');
  const quote = await sameInAll(socket, GuestAgent.method.getQuote, {}, lengthsOf('attestation'));
  expect(Object.keys(quote)).toEqual(['event_log', 'report_data', 'vm_config', 'attestation']);
});

it('Onboard', async () => {
  const { bootstrap, finish } = Onboard.method;
  const responses = [];
  for (const protocol of PROTOCOLS) {
    const { onboard, says } = await developmentSystem(/waiting for Bootstrap/, '--onboard');
    expect(await sameInAll(onboard, finish)).toMatchObject({ code: 'NOT_READY' });
    const { fields } = await callBy(protocol, onboard, bootstrap, { domain: 'localhost' });
    expect(fields['publicKey']).toBe(fields['k256_pubkey']);
    // Each system has keys and a machine of its own.
    responses.push(
      lengthsOf(
        'ca_pubkey',
        'k256_pubkey',
        'publicKey',
        'measurement',
      )({ ...fields, attestation: 'attestation' in fields }),
    );
    expect(await sameInAll(onboard, bootstrap, { domain: 'localhost' })).toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(await callBy(protocol, onboard, finish)).toEqual({ fields: {} });
    await says(/^ready$/m);
  }
  const response = { ca_pubkey: 182, k256_pubkey: 66, publicKey: 66, measurement: 64, attestation: true };
  expect(responses).toEqual([response, response, response]);
});
