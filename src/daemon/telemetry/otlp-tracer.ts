import { ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import {
  defaultResource,
  detectResources,
  resourceAttributesEnvDetector,
  resourceFromAttributes,
  serviceNameEnvDetector,
} from '@opentelemetry/resources';
import {
  BatchSpanProcessor,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import type { TraceSettings } from '../config/otlp-settings.ts';
import { buildVersion } from '../../lib/files/build-version.ts';
import { PROBES } from '../../http/call-log.ts';
import type { Log } from '../../lib/log/log.ts';
import type { Tracer } from '../../lib/log/trace.ts';
import { OtlpExporter } from './otlp-exporter.ts';

/** The OpenTelemetry SDK without automatic instrumentation, which would record URLs, and so key names. */
export function otlpTracer(
  serviceName: string,
  settings: TraceSettings,
  log: Log,
): { readonly tracer: Tracer; readonly shutdown: () => Promise<void> } {
  const { version } = buildVersion();
  const exporter = new OtlpExporter(settings, log);
  const { ratio, isParentBased } = settings.sampling;
  const root = new TraceIdRatioBasedSampler(ratio);
  const provider = new TracerProvider({
    resource: defaultResource()
      .merge(resourceFromAttributes({ 'service.name': serviceName, 'service.version': version }))
      .merge(detectResources({ detectors: [resourceAttributesEnvDetector, serviceNameEnvDetector] })),
    sampler: isParentBased ? new ParentBasedSampler({ root }) : root,
    spanProcessors: [new BatchSpanProcessor({ ...settings.batches, exporter })],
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
  const shutdown = (): Promise<void> => {
    exporter.stopRetrying();
    // The exporter has logged a failure.
    return provider.shutdown().catch(() => undefined);
  };
  return { tracer, shutdown };
}
