import { ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { ExportResultCode } from '@opentelemetry/core';
import { JsonTraceSerializer, ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import { defaultResource, detectResources, envDetector, resourceFromAttributes } from '@opentelemetry/resources';
import {
  BasicTracerProvider,
  BatchSpanProcessor,
  type ReadableSpan,
  type SpanExporter,
} from '@opentelemetry/sdk-trace-base';
import type { OtlpSettings } from '../config/otlp-settings.js';
import { messageChain } from '../../lib/errors/base.js';
import { buildVersion } from '../../lib/files/build-version.js';
import { PROBES } from '../../http/call-log.js';
import type { Log } from '../../lib/log/log.js';
import type { Tracer } from '../../lib/log/trace.js';
import { HttpClient } from '../../http/client/client.js';

const ENCODINGS = {
  'http/protobuf': { serializer: ProtobufTraceSerializer, contentType: 'application/x-protobuf' },
  'http/json': { serializer: JsonTraceSerializer, contentType: 'application/json' },
};

/** The OpenTelemetry SDK without automatic instrumentation, which would record URLs, and so key names. */
export function otlpTracer(
  serviceName: string,
  settings: OtlpSettings,
  log: Log,
): { readonly tracer: Tracer; readonly shutdown: () => Promise<void> } {
  const { version } = buildVersion();
  const provider = new BasicTracerProvider({
    resource: defaultResource()
      .merge(resourceFromAttributes({ 'service.name': serviceName, 'service.version': version }))
      .merge(detectResources({ detectors: [envDetector] })),
    spanProcessors: [new BatchSpanProcessor(exporter(settings, log))],
  });
  const sdk = provider.getTracer('dstack-node', version);
  const tracer: Tracer = (name, kind, parent) => {
    if (PROBES.has(name)) return null;
    const isRemote = kind === 'server';
    const context = parent === null ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, { ...parent, isRemote });
    const span = sdk.startSpan(name, { kind: isRemote ? SpanKind.SERVER : SpanKind.INTERNAL }, context);
    return {
      context: span.spanContext(),
      end(failure, attributes) {
        if (failure !== null) span.setAttribute('error.type', failure).setStatus({ code: SpanStatusCode.ERROR });
        span.setAttributes(attributes).end();
      },
    };
  };
  // The exporter has logged a failure.
  return { tracer, shutdown: () => provider.shutdown().catch(() => undefined) };
}

/** Sends with our HTTP client, since the SDK's exporters do not follow `HTTPS_PROXY`. Logs each outage once. */
function exporter({ url, protocol, headers, timeoutMs }: OtlpSettings, log: Log): SpanExporter {
  const client = new HttpClient();
  const { serializer, contentType } = ENCODINGS[protocol];
  const request = { headers: { ...headers, 'content-type': contentType }, timeoutMs, maxBytes: 64 * 1024 };
  let isFailing = false;
  async function send(spans: ReadableSpan[]): Promise<{ code: ExportResultCode }> {
    try {
      const { status } = await client.request(url, { ...request, body: serializer.serializeRequest(spans) });
      if (status >= 300) throw new Error(`the collector answered HTTP ${status}`);
      if (isFailing) log.info({}, 'traces are exported again');
      isFailing = false;
    } catch (error) {
      if (!isFailing) log.warn({ error: messageChain(error) }, 'traces cannot be exported: spans are dropped');
      isFailing = true;
    }
    return { code: isFailing ? ExportResultCode.FAILED : ExportResultCode.SUCCESS };
  }
  return { export: (spans, report) => void send(spans).then(report), shutdown: () => client.close() };
}
