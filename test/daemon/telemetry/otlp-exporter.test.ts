import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type ExportResult, ExportResultCode } from '@opentelemetry/core';
import { expect, it, onTestFinished } from 'vitest';
import type { OtlpSettings } from '../../../src/daemon/config/otlp-settings.ts';
import { OtlpExporter } from '../../../src/daemon/telemetry/otlp-exporter.ts';
import { otlpTracer } from '../../../src/daemon/telemetry/otlp-tracer.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { otlpSettings } from '../../../src/daemon/config/otlp-settings.ts';
import { refusedWith } from '../../support/refused-with.ts';

type Reply = (response: ServerResponse) => unknown;

const reply =
  (status: number, headers = {}, body: string | Buffer = ''): Reply =>
  (response) =>
    response.writeHead(status, headers).end(body);

/** A collector that gives these replies in turn, and then the last one for ever. */
async function collector(replies: readonly Reply[], protocol: OtlpSettings['protocol'] = 'http/json') {
  const seen = { requests: 0, now: 0, pauses: [] as number[], warnings: [] as object[] };
  const server = createServer((request, response) => {
    request.resume().once('end', () => (replies[seen.requests++] ?? replies.at(-1))?.(response));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const settings = { url, protocol, headers: {}, timeoutMs: 10_000 };
  const log = { ...SILENT, warn: (fields: object, message: string) => void seen.warnings.push({ ...fields, message }) };
  const exporter = new OtlpExporter(settings, log, {
    now: () => seen.now,
    random: () => 1,
    async sleep(ms) {
      seen.pauses.push(ms);
      seen.now += ms;
    },
  });
  onTestFinished(() => exporter.shutdown());
  const exported = async (): Promise<boolean> =>
    (await new Promise<ExportResult>((report) => exporter.export([], report))).code === ExportResultCode.SUCCESS;
  return { seen, exported, settings, log };
}

it.each<[string, Reply]>([
  ...[429, 502, 503, 504].map((status): [string, Reply] => [`status ${status}`, reply(status)]),
  ['a lost connection', (response) => response.destroy()],
])('backs off and retries after %s', async (_what, failure) => {
  const { seen, exported } = await collector([failure, failure, reply(200)]);
  expect(await exported()).toBe(true);
  expect(seen).toMatchObject({ requests: 3, pauses: [1000, 2000], warnings: [] });
});

it.each([301, 400, 401, 413, 500])('does not retry status %i', async (status) => {
  const { seen, exported } = await collector([reply(status, { 'retry-after': '1' })]);
  expect(await exported()).toBe(false);
  expect(seen).toMatchObject({ requests: 1, warnings: [{ error: `the collector answered HTTP ${status}` }] });
});

it('gives a batch up within its timeout', async () => {
  const { seen, exported } = await collector([reply(503)]);
  expect(await exported()).toBe(false);
  expect(seen).toMatchObject({
    requests: 4,
    pauses: [1000, 2000, 4000],
    warnings: [{ error: expect.stringMatching(/503/) }],
  });
});

it('obeys Retry-After, for later batches too, but for a minute at most', async () => {
  const replies = [reply(429, { 'retry-after': '3' }), reply(503, { 'retry-after': '86400' }), reply(200)];
  const { seen, exported } = await collector(replies);
  expect([await exported(), await exported()]).toEqual([false, false]);
  expect(seen).toMatchObject({ requests: 2, pauses: [3000] });
  seen.now += 55_000;
  expect(await exported()).toBe(true);
  expect(seen).toMatchObject({ requests: 3, pauses: [3000, 5000] });
});

it.each([
  ['http/json', '{"partialSuccess":{"rejectedSpans":"2","errorMessage":"old"}}'],
  ['http/protobuf', Buffer.from('0a07080212036f6c64', 'hex')],
] as const)('logs rejected spans of %s once a minute, and does not send them again', async (protocol, body) => {
  const { seen, exported } = await collector([reply(200, {}, body)], protocol);
  for (seen.now of [0, 59_999, 60_000]) expect(await exported()).toBe(true);
  const warnings = [2, 4].map((rejectedSpans) => ({
    rejectedSpans,
    error: 'old',
    message: 'the collector rejected spans',
  }));
  expect(seen).toMatchObject({ requests: 3, warnings });
});

it.each(['http/json', 'http/protobuf'] as const)('takes any other body of %s for a success', async (protocol) => {
  const bodies = ['', 'OK', 'null', '{"partialSuccess":{}}', Buffer.from('0a00', 'hex'), Buffer.from('0aff', 'hex')];
  const { seen, exported } = await collector(
    bodies.map((body) => reply(200, {}, body)),
    protocol,
  );
  for (const _ of bodies) expect(await exported()).toBe(true);
  expect(seen.warnings).toEqual([]);
});

it('a shutdown ends the wait for a retry, and starts none', async () => {
  const { seen, settings, log } = await collector([reply(503, { 'retry-after': '60' })]);
  const atOnce = { sampling: { ratio: 1, isParentBased: true }, batches: { scheduledDelayMillis: 1 } };
  const { tracer, shutdown } = otlpTracer('test', { ...settings, ...atOnce, timeoutMs: 600_000 }, log);
  tracer('a/B', 'server', null)?.end(null, {});
  await expect.poll(() => seen.requests, { timeout: 10_000 }).toBe(1);
  tracer('a/C', 'server', null)?.end(null, {});
  await shutdown();
  await expect.poll(() => seen.warnings).toMatchObject([{ message: expect.stringContaining('spans are dropped') }]);
  expect(seen.requests).toBeLessThanOrEqual(2);
}, 20_000);

it.each(['CERTIFICATE', 'CLIENT_CERTIFICATE'])('the option %s is refused, and not ignored', (option) => {
  const name = `OTEL_EXPORTER_OTLP_${option}`;
  const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: 'https://collector.invalid', [name]: 'a.pem' };
  expect(() => otlpSettings(environment)).toThrow(refusedWith('CONFIG_INVALID', `${name} is not supported`));
});
