import { ConfigError } from '../../lib/errors/config-error.ts';

/** Where traces go. */
export interface OtlpSettings {
  readonly url: string;
  readonly protocol: 'http/protobuf' | 'http/json';
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

/** Which spans are exported, and when. */
export interface TraceSettings extends OtlpSettings {
  /** The share of traces, from 0 to 1. If it is parent-based, a caller's `traceparent` decides instead. */
  readonly sampling: { readonly ratio: number; readonly isParentBased: boolean };
  /** Options of the SDK's `BatchSpanProcessor`, which has the defaults. */
  readonly batches: Readonly<Record<string, number>>;
}

const BATCH_OPTIONS = {
  OTEL_BSP_SCHEDULE_DELAY: 'scheduledDelayMillis',
  OTEL_BSP_EXPORT_TIMEOUT: 'exportTimeoutMillis',
  OTEL_BSP_MAX_QUEUE_SIZE: 'maxQueueSize',
  OTEL_BSP_MAX_EXPORT_BATCH_SIZE: 'maxExportBatchSize',
};

const refusal = (name: string, rule: string): Error => new ConfigError('CONFIG_INVALID', `${name} ${rule}`);

/**
 * Reads the variables of OpenTelemetry that its SDK leaves to us; null without an endpoint. Errors quote no value: it may hold a token.
 * @throws ConfigError
 */
export function otlpSettings(environment: Readonly<Record<string, string | undefined>>): TraceSettings | null {
  const read = (name: string): string => environment[name]?.trim() ?? '';
  const nameOf = (option: string): string =>
    `OTEL_EXPORTER_OTLP_${read(`OTEL_EXPORTER_OTLP_TRACES_${option}`) === '' ? '' : 'TRACES_'}${option}`;
  const value = (option: string): string => read(nameOf(option));
  const invalid = (option: string, rule: string): Error => refusal(nameOf(option), rule);

  const isOff = /^true$/i.test(read('OTEL_SDK_DISABLED')) || !/^$|\botlp\b/i.test(read('OTEL_TRACES_EXPORTER'));
  const endpoint = value('ENDPOINT');
  if (isOff || endpoint === '') return null;
  if (!/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint))
    throw invalid('ENDPOINT', 'must be an http:// or https:// URL');
  const url = new URL(endpoint);
  if (url.username + url.password !== '') throw invalid('ENDPOINT', `takes no credentials: use ${nameOf('HEADERS')}`);
  if (!nameOf('ENDPOINT').includes('TRACES')) url.pathname = url.pathname.replace(/\/?$/, '/v1/traces');

  const protocol = value('PROTOCOL').toLowerCase() || 'http/protobuf';
  if (protocol !== 'http/protobuf' && protocol !== 'http/json')
    throw invalid('PROTOCOL', "must be http/protobuf or http/json: use the collector's HTTP port, usually 4318");
  const timeout = value('TIMEOUT') || '10000';
  if (!/^[1-9]\d{0,6}$/.test(timeout)) throw invalid('TIMEOUT', 'must be a positive number of milliseconds');
  const headers = parseHeaders(value('HEADERS'));
  if (headers === null) throw invalid('HEADERS', 'must be name=value pairs in ASCII, separated by commas');
  if (value('CERTIFICATE') !== '') throw invalid('CERTIFICATE', 'is not supported: use NODE_EXTRA_CA_CERTS');
  if (value('CLIENT_CERTIFICATE') !== '') throw invalid('CLIENT_CERTIFICATE', 'is not supported');
  return {
    url: url.href,
    protocol,
    headers,
    timeoutMs: Number(timeout),
    sampling: sampling(read),
    batches: batches(read),
  };
}

function sampling(read: (name: string) => string): TraceSettings['sampling'] {
  const sampler = read('OTEL_TRACES_SAMPLER').toLowerCase() || 'parentbased_always_on';
  const [, parentBased, kind] = /^(parentbased_)?(always_on|always_off|traceidratio)$/.exec(sampler) ?? [];
  if (kind === undefined)
    throw refusal('OTEL_TRACES_SAMPLER', 'must be always_on, always_off or traceidratio, with or without parentbased_');
  const ratio = Number(kind === 'traceidratio' ? read('OTEL_TRACES_SAMPLER_ARG') || 1 : kind === 'always_on');
  if (!(ratio >= 0 && ratio <= 1)) throw refusal('OTEL_TRACES_SAMPLER_ARG', 'must be a number from 0 to 1');
  return { ratio, isParentBased: parentBased !== undefined };
}

function batches(read: (name: string) => string): TraceSettings['batches'] {
  const options: Record<string, number> = {};
  for (const [name, option] of Object.entries(BATCH_OPTIONS)) {
    if (read(name) === '') continue;
    // Only the delay may be 0. Any other 0 would lose every span.
    const least = option === 'scheduledDelayMillis' ? 0 : 1;
    if (!/^\d{1,9}$/.test(read(name)) || Number(read(name)) < least)
      throw refusal(name, `must be a whole number from ${least} to 999999999`);
    options[option] = Number(read(name));
  }
  return options;
}

/** Values are percent-encoded. */
function parseHeaders(text: string): Record<string, string> | null {
  const pairs: [string, string][] = [];
  for (const pair of text.split(',').filter((part) => part.trim() !== '')) {
    const [, name, encoded = ''] = /^([\w.-]+)\s*=\s*(.*)$/.exec(pair.trim()) ?? [];
    const value = encoded.replaceAll(/%([0-9a-f]{2})/gi, (_, code: string) =>
      String.fromCodePoint(Number.parseInt(code, 16)),
    );
    if (name === undefined || /[^ -~]/.test(value)) return null;
    pairs.push([name.toLowerCase(), value]);
  }
  return Object.fromEntries(pairs);
}
