import { expect, it, onTestFinished, vi } from 'vitest';
import {
  attestationUrl,
  type Get,
  getWith,
  judgeUrl,
  refusalOf,
  type UrlResponse,
} from '../../../src/attestation/verdict/judge-url.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../../src/lib/crypto/report-data.ts';
import { machineOf } from '../../support/development-kms.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { APP } from '../../support/verifier/machines.ts';
import { raCertificate } from '../../support/verifier/ra-certificate.ts';
import { rowOf, TRUST } from '../../support/verifier/verdicts.ts';
import { oneCheck } from '../../support/verifier/one-check.ts';

const ADDRESS = 'https://app.invalid';
const MACHINE = machineOf(APP);
const ATTESTED = (await raCertificate(MACHINE)).der;
const ORDINARY = certificate({ subject: 'app', key: testKey('app') }).der;
const response = (status: number, more: Partial<UrlResponse> = {}): UrlResponse => ({
  status,
  body: new Uint8Array(),
  certificate: null,
  ...more,
});

const answering =
  (more: Partial<UrlResponse> = {}): Get =>
  async ({ searchParams }) => {
    const data = taggedReportData(REPORT_DATA_TAG.appData, Buffer.from(searchParams.get('challenge') ?? '', 'hex'));
    return response(200, { body: encodeAttestation(await MACHINE.attest(data)), ...more });
  };
const ask = async (get: Get, options = {}, address = ADDRESS) =>
  (await judgeUrl(address, get, oneCheck({ ...TRUST, ...options }))).verdict;

// First, because a wrong pause would make the tests below wait in real time.
it.each([
  [429, {}, [0, 250, 625, 1250, 2375, 4500, 8625, 16_750, 32_875]],
  [503, { retryAfterMs: 34_875 }, [0, 35_000]],
  [503, { retryAfterMs: 34_876 }, [0]],
  [503, {}, [0]],
  [502, { retryAfterMs: 1 }, [0]],
])('waits out status %i with %j for at most 35 seconds', async (status, more, expected) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  vi.spyOn(Math, 'random').mockReturnValue(0.5);
  const times: number[] = [];
  const error = ask(async () => (times.push(Date.now()), response(status, more))).catch((cause: unknown) => cause);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(times).toEqual(expected);
  expect(await error).toMatchObject({ code: 'UNAVAILABLE' });
});

it.each([
  ['', '/attestation'],
  ['//', '/attestation'],
  ['/a//attestation//', '/a/attestation'],
  ['/a/', '/a/'],
  ['/attestation/a', '/attestation/a'],
])('the path "%s" stands for %s', (path, page) => {
  expect(attestationUrl(ADDRESS + path, Uint8Array.of(1), false).href).toBe(`${ADDRESS}${page}?challenge=01`);
});

it.each<[string, object]>([
  ['blob:https://app.invalid', {}],
  ['https://', {}],
  [ADDRESS, { expected: { challenge: '01' } }],
  [ADDRESS, { expected: { reportData: '01' } }],
  [ADDRESS, { serverCertificate: 'PEM' }],
])('sends nothing to %s with %j', async (address, options) => {
  const get = vi.fn<Get>();
  await expect(ask(get, options, address)).rejects.toMatchObject({ code: 'USAGE' });
  expect(get).not.toHaveBeenCalled();
});

it.each([
  [/^passed: the same machine/, ADDRESS, ATTESTED],
  [/^failed: nothing attests/, ADDRESS, ORDINARY],
  [/^not checked: this client does not see/, ADDRESS, null],
  [/^failed: plain HTTP/, 'http://app.invalid', null],
  [/^failed: plain HTTP/, 'http://127.0.0.1.app.invalid', null],
  [/^failed: plain HTTP/, 'http://app-localhost', null],
  [/^not checked: plain HTTP on this computer/, 'http://localhost:3000', null],
  [/^not checked: plain HTTP on this computer/, 'http://127.1', null],
  [/^not checked: plain HTTP on this computer/, 'http://[::1]', null],
])('says of the connection: %s', async (row, address, seen) => {
  const verdict = await ask(answering({ certificate: seen }), {}, address);
  expect(rowOf(verdict, 'challenge')).toMatch(/^passed/);
  expect(rowOf(verdict, 'connection')).toMatch(row);
  expect(verdict.tlsKey !== null).toBe(seen === ATTESTED);
});

it.each([null, ORDINARY])('names the next step after a 404 (%#)', async (seen) => {
  const at = (address: string) => ask(async () => response(404, { certificate: seen }), {}, address);
  await expect(at('https://app.invalid')).rejects.toThrow('give the address of its guest agent');
  await expect(at('https://app.invalid/sign')).rejects.toThrow('Give https://app.invalid without a path');
});

it.each([
  [403, '/sign', /without a path$/],
  [403, '', /status 403$/],
  [500, '/sign', /status 500$/],
])('after status %i at "%s", says %s', async (status, path, words) => {
  const get = async () => response(status, { certificate: ATTESTED });
  await expect(ask(get, {}, `https://app.invalid${path}`)).rejects.toThrow(words);
});

it("judges the server's certificate only after a 404, and never as fresh", async () => {
  const given = (status: number, seen: Uint8Array | null) => ask(async () => response(status, { certificate: seen }));
  expect(rowOf(await given(404, ATTESTED), 'challenge')).toMatch(/^not checked: .*\/attestation answers 404/);
  await expect(given(500, ATTESTED)).rejects.toThrow(/gives no evidence: status 500$/);
  await expect(given(404, null)).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  await expect(given(404, ORDINARY)).rejects.toMatchObject({
    message: expect.stringContaining('certificate was tried'),
    cause: { code: 'INPUT_UNREADABLE' },
  });
});

it('blames the path for a page without evidence only if one was given', async () => {
  const get = answering({ body: Buffer.from('{}') });
  await expect(ask(get, {}, `${ADDRESS}/a`)).rejects.toMatchObject({
    message: expect.stringContaining('has a path'),
    cause: { code: 'INPUT_UNREADABLE' },
  });
  await expect(ask(get)).rejects.toThrow(/^(?!.*has a path)/);
});

it.each([
  [400, { gpus: 1 }, ['true', null]],
  [501, { gpus: 1 }, ['true', null]],
  [500, { gpus: 1 }, ['true']],
  [400, {}, [null, null]],
  [501, {}, [null]],
])('after status %i with %j, has asked for GPUs: %j', async (status, expected, asked) => {
  const get = vi.fn<Get>(async () => response(status));
  await expect(ask(get, { expected })).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  expect(get.mock.calls.map(([url]) => url.searchParams.get('gpus'))).toEqual(asked);
});

it("quotes a server's refusal in one short line", () => {
  const body = Buffer.from(` a\r\n${'b'.repeat(999)}`);
  expect(refusalOf(response(500, { body }))).toBe(`status 500, a ${'b'.repeat(298)}`);
});

it('with fetch, reads Retry-After and follows no redirect', async () => {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  server.respond = ({ url = '' }, reply) =>
    reply.writeHead(Number(url.slice(1)), url === '/429' ? { 'retry-after': '2' } : { location: '/200' }).end();
  const get = (status: number) => getWith(fetch)(new URL(`${server.url}/${status}`), 1);
  expect(await get(429)).toMatchObject({ status: 429, retryAfterMs: 2000 });
  expect(await get(503)).not.toHaveProperty('retryAfterMs');
  await expect(get(302)).rejects.toMatchObject({ code: 'UNAVAILABLE', cause: expect.any(Error) });
});
