import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished, vi } from 'vitest';
import { otlpSettings } from '../../../src/daemon/config/otlp-settings.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { Trace } from '../../../src/lib/log/trace.ts';
import { startTracing } from '../../../src/daemon/telemetry/tracing.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { attestedIdentity, machineOf } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { LISTED, observedWorkspace } from '../../support/observed-kms.ts';

const traceId = '0af7651916cd43dd8448eb211c80319c';
const parentSpanId = 'b7ad6b7169203331';
const ids = { traceparent: `00-${traceId}-${parentSpanId}-01`, 'x-request-id': 'r-1' };

async function recordingServer(status: (path: string) => number, answer: object = {}) {
  const received: { path: string; headers: IncomingHttpHeaders; body: Buffer }[] = [];
  const server = createServer((incoming, response) => {
    const { url: path = '', headers } = incoming;
    void buffer(incoming).then((body) => {
      received.push({ path, headers, body });
      return response.writeHead(status(path)).end(JSON.stringify(answer));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, received };
}

it('a release is one trace from client to policy service, and in the log, without the key name', async () => {
  const collector = await recordingServer(() => 200);
  const policy = await recordingServer((path) => (path.startsWith('/authorize') ? 404 : 200), {
    isAllowed: true,
    gatewayAppId: '',
    reason: '',
  });
  const kms = await new Replica({
    workspace: observedWorkspace(),
    core: { auth_api: { type: 'webhook', webhook: { url: policy.url } }, audit: { insecure_no_disk: true } },
  }).spawn({ before: `export OTEL_EXPORTER_OTLP_ENDPOINT=${collector.url} OTEL_EXPORTER_OTLP_PROTOCOL=http/json` });
  const identity = await attestedIdentity(kms.port ?? 0, machineOf(LISTED));
  const dispatcher = new Agent({ connect: { ...identity, rejectUnauthorized: false } });
  for (const path of ['/health', '/prpc/GetKey?name=private-name', '/prpc/private-name'])
    await (await request(`https://127.0.0.1:${kms.port}${path}`, { dispatcher, headers: ids })).body.dump();
  await dispatcher.close();
  await kms.kill('SIGTERM');

  type Export = { resourceSpans: [{ scopeSpans: [{ spans: { traceId: string; spanId: string }[] }] }] };
  const bodies = collector.received.map(({ body }) => body.toString());
  const spans = bodies
    .flatMap((body) => (JSON.parse(body) as Export).resourceSpans[0].scopeSpans[0].spans)
    .filter((span) => span.traceId === traceId);
  const [decision, call] = spans;
  expect(spans).toMatchObject([
    { name: 'policy authorizeApp', parentSpanId: call?.spanId },
    { name: 'dstack.kms.v1.KMS/GetKey', parentSpanId },
    { name: 'prpc/unknown', status: { code: 2 } },
  ]);
  expect(call).toHaveProperty('status', {});
  expect(bodies.join()).toContain(LISTED.appId.toString('hex'));
  expect(bodies.join()).not.toContain('private-name');
  expect(policy.received.find(({ path }) => path === '/bootAuth/app')?.headers).toMatchObject({
    ...ids,
    traceparent: `00-${traceId}-${decision?.spanId}-01`,
  });
  expect(kms.log).toContainEqual(expect.objectContaining({ requestId: 'r-1', traceId, spanId: call?.spanId }));
  const { status, stdout } = await dstack(['audit', 'verify', '-', '--json'], {
    input: kms.log.map((line) => JSON.stringify(line)).join('\n'),
  });
  expect([status, JSON.parse(stdout.toString())]).toMatchObject([0, { releases: 1 }]);
}, 180_000);

it('sends protobuf by default; a failing collector and a wrong setting are one warning each', async () => {
  const collector = await recordingServer(() => 500);
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('OTEL_EXPORTER_OTLP_ENDPOINT', `${collector.url}/base/`);
  vi.stubEnv('OTEL_EXPORTER_OTLP_HEADERS', 'Authorization=Basic%20YQ==, tenant = a');
  vi.stubEnv('OTEL_BSP_SCHEDULE_DELAY', '1');
  const warnings: string[] = [];
  const log = { ...SILENT, warn: (_: object, message: string) => void warnings.push(message) };
  const stop = await startTracing('test', log);
  onTestFinished(stop);
  for (const count of [1, 2, 3]) {
    Trace.ofCall('a/B', ids)?.end(null);
    await vi.waitFor(() => expect(collector.received).toHaveLength(count), 10_000);
  }
  await stop();
  const [sent] = collector.received;
  expect(sent).toMatchObject({
    path: '/base/v1/traces',
    headers: { 'content-type': 'application/x-protobuf', authorization: 'Basic YQ==', tenant: 'a' },
  });
  expect(sent?.body.toString('hex')).toContain(traceId);
  vi.stubEnv('OTEL_EXPORTER_OTLP_PROTOCOL', 'grpc');
  await startTracing('test', log);
  expect(warnings).toEqual(['traces cannot be exported: spans are dropped', 'traces are not exported']);
  expect(Trace.ofCall('a/B', {})).toBeNull();
}, 180_000);

it('reads the exporter variables, and quotes none in an error', () => {
  const base = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://a.invalid' };
  for (const off of [{}, { ...base, OTEL_SDK_DISABLED: 'TRUE' }, { ...base, OTEL_TRACES_EXPORTER: 'none' }])
    expect(otlpSettings(off)).toBeNull();
  expect(otlpSettings({ ...base, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'https://b.invalid/x\n' })?.url).toBe(
    'https://b.invalid/x',
  );
  for (const [option, value] of [
    ['ENDPOINT', 'hunter2:4318'],
    ['ENDPOINT', 'http://u:hunter2@a.invalid'],
    ['HEADERS', 'a=hunter2%0d%0ab'],
    ['HEADERS', 'a: hunter2'],
    ['TIMEOUT', '5s'],
  ])
    expect(() => otlpSettings({ ...base, [`OTEL_EXPORTER_OTLP_${option}`]: value })).toThrow(
      new RegExp(`^OTEL_EXPORTER_OTLP_${option} (?!.*hunter2)`),
    );
});

/** Traces one call for each set of headers, under these variables. Returns what each request to the collector had. */
async function exported(variables: Record<string, string>, calls: readonly Record<string, string>[], batches = 0) {
  const collector = await recordingServer(() => 200);
  const exporter = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json' };
  for (const [name, value] of Object.entries({ ...exporter, ...variables })) vi.stubEnv(name, value);
  const stop = await startTracing('test', SILENT);
  onTestFinished(stop);
  for (const [at, headers] of calls.entries()) Trace.ofCall(`a/${at}`, headers)?.end(null);
  await expect.poll(() => collector.received.length, { timeout: 20_000 }).toBeGreaterThanOrEqual(batches);
  await stop();
  type Attribute = { key: string; value: { stringValue: string } };
  type Spans = { resource: { attributes: Attribute[] }; scopeSpans: [{ spans: { name: string }[] }] };
  return collector.received.map(({ body }) => {
    const [{ resource, scopeSpans }] = (JSON.parse(body.toString()) as { resourceSpans: [Spans] }).resourceSpans;
    return {
      resource: Object.fromEntries(resource.attributes.map(({ key, value }) => [key, value.stringValue])),
      names: scopeSpans[0].spans.map(({ name }) => name),
    };
  });
}

const parent = (id: string, flags: string) => ({ traceparent: `00-${id.padStart(32, '0')}-${parentSpanId}-${flags}` });

it.each([
  ['', '', [0, 1, 3]],
  ['always_on', '0', [0, 1, 2, 3]],
  ['always_off', '', []],
  ['parentbased_always_off', '', [1, 3]],
  ['traceidratio', '', [0, 1, 2, 3]],
  ['TraceIdRatio', '0.0000001', [1, 2]],
  ['parentbased_traceidratio', '0', [1, 3]],
])('the sampler "%s" with the argument "%s" exports the calls %j', async (sampler, argument, expected) => {
  const calls = [{}, parent('1', '01'), parent('1', '00'), parent('ffffffff', '01')];
  const batches = await exported({ OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: argument }, calls);
  expect(batches.flatMap(({ names }) => names)).toEqual(expected.map((at) => `a/${at}`));
});

it('sends full batches at once, and drops the spans beyond its queue', async () => {
  const sizes = { OTEL_BSP_MAX_EXPORT_BATCH_SIZE: '2', OTEL_BSP_MAX_QUEUE_SIZE: '4' };
  const calls = Array.from({ length: 9 }, () => ({}));
  const batches = await exported({ ...sizes, OTEL_BSP_SCHEDULE_DELAY: '600000' }, calls, 3);
  expect(batches.map(({ names }) => names.join())).toEqual(['a/0,a/1', 'a/2,a/3', 'a/4,a/5']);
});

it.each([
  [{}, { 'service.name': 'test' }],
  [{ OTEL_RESOURCE_ATTRIBUTES: 'service.name=a,zone=b%20c' }, { 'service.name': 'a', zone: 'b c' }],
  [{ OTEL_RESOURCE_ATTRIBUTES: 'service.name=a', OTEL_SERVICE_NAME: 'b' }, { 'service.name': 'b' }],
])('under %j, the resource has %j', async (variables, resource) => {
  expect(await exported(variables, [{}])).toMatchObject([{ resource }]);
});

it('reads the times of batches, and refuses a wrong sampler or size', () => {
  const base = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://a.invalid', OTEL_TRACES_SAMPLER: 'traceidratio' };
  expect(otlpSettings({ ...base, OTEL_BSP_SCHEDULE_DELAY: '0', OTEL_BSP_EXPORT_TIMEOUT: ' 7 ' })?.batches).toEqual({
    scheduledDelayMillis: 0,
    exportTimeoutMillis: 7,
  });
  for (const [name, value] of [
    ['OTEL_TRACES_SAMPLER', 'xray'],
    ['OTEL_TRACES_SAMPLER_ARG', '1.5'],
    ['OTEL_TRACES_SAMPLER_ARG', '10%'],
    ['OTEL_BSP_SCHEDULE_DELAY', '5s'],
    ['OTEL_BSP_MAX_EXPORT_BATCH_SIZE', '0'],
  ] as const)
    expect(() => otlpSettings({ ...base, [name]: value })).toThrow(new RegExp(`^${name} must`));
});
