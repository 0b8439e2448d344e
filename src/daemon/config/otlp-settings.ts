import { ConfigError } from '../../lib/errors/config-error.js';

/** Where traces go. */
export interface OtlpSettings {
  readonly url: string;
  readonly protocol: 'http/protobuf' | 'http/json';
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

/**
 * Reads OpenTelemetry's exporter variables; null without an endpoint. Errors quote no value: it may hold a token.
 * @throws ConfigError
 */
export function otlpSettings(environment: Readonly<Record<string, string | undefined>>): OtlpSettings | null {
  const read = (name: string): string => environment[name]?.trim() ?? '';
  const nameOf = (option: string): string =>
    `OTEL_EXPORTER_OTLP_${read(`OTEL_EXPORTER_OTLP_TRACES_${option}`) === '' ? '' : 'TRACES_'}${option}`;
  const value = (option: string): string => read(nameOf(option));
  const invalid = (option: string, rule: string): Error =>
    new ConfigError('CONFIG_INVALID', `${nameOf(option)} ${rule}`);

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
  return { url: url.href, protocol, headers, timeoutMs: Number(timeout) };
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
