import { parseDocument } from 'yaml';
import { isVariableName } from '../../crypto/sealed-env/variables.js';
import { isJsonObject } from '../../encoding/json-fields.js';
import { decodeText, positionIn } from '../../encoding/text.js';
import { messageChain } from '../../errors/base.js';
import { FormatError } from '../../errors/format-error.js';

type Table = Readonly<Record<string, unknown>>;

export interface DockerCompose {
  /** Parsed, with aliases and merge keys resolved. Variables are not interpolated. */
  readonly document: Table;
  /** With LF line ends and no byte order mark, so that every checkout gives the same hash. */
  readonly text: string;
  /** Its `name`, else that of the first service. Docker's default, the folder, differs between checkouts. */
  readonly name: string;
  /** The variables that it takes from the environment, sorted. */
  readonly variables: readonly string[];
  readonly warnings: readonly string[];
}

export type ComposeSource = Omit<DockerCompose, 'warnings'>;
export const readComposeSource: (bytes: Uint8Array) => ComposeSource = readDockerCompose;

const MAX_BYTES = 256 * 1024;
const AGENT_SOCKET = /^(\/var)?\/run\/(dstack\.sock|tappd\.sock|dstack(\/[^:]*)?)(:|$)/;
/** Well-known variables that make a program load other code. */
const LOADS_CODE = /^(LD_\w+|PATH|NODE_OPTIONS|NODE_PATH|PYTHONPATH|BASH_ENV|JAVA_TOOL_OPTIONS|PERL5OPT|RUBYOPT)$/;

/** @throws FormatError */
export function readDockerCompose(bytes: Uint8Array): DockerCompose {
  if (bytes.length > MAX_BYTES) throw new FormatError(`is larger than ${MAX_BYTES / 1024} KiB`);
  const text = decodeText(bytes).replaceAll(/\r\n?/g, '\n');
  const document = parseYaml(text);
  const services = Object.entries(tableOf(document['services'])).map(([name, service]) => {
    if (!isJsonObject(service)) throw new FormatError(`has no settings under services.${name}`);
    return { name, service };
  });
  const [first] = services;
  if (first === undefined) throw new FormatError('is no Docker Compose file: it has no services');
  const secrets = [document['secrets'], document['configs']].flatMap((table) => Object.values(tableOf(table)));
  const names = [
    ...interpolated(document),
    ...services.flatMap(({ service }) => passedThrough(service['environment'])),
    ...secrets.map((secret) => String(tableOf(secret)['environment'] ?? '')),
  ];
  const variables = [...new Set(names.filter(isVariableName))].toSorted();
  const warnings = [
    ...services.flatMap(({ name, service }) => [...serviceWarnings(service)].map((line) => `service ${name}: ${line}`)),
    ...variables.filter((name) => LOADS_CODE.test(name)).map((name) => `anybody can seal ${name}, and it loads code`),
  ];
  if ('include' in document) warnings.push('include refers to files that are not measured');
  if (!services.some(({ service }) => mountsAgent(service)))
    warnings.push('no service can get keys: add /var/run/dstack.sock:/var/run/dstack.sock to its volumes');
  return {
    document,
    text,
    name: typeof document['name'] === 'string' ? document['name'] : first.name,
    variables,
    warnings,
  };
}

function parseYaml(text: string): Table {
  try {
    const document = parseDocument(text, { merge: true, prettyErrors: false, logLevel: 'error' });
    const [error] = document.errors;
    if (error !== undefined) throw new Error(`${positionIn(text, error.pos[0])}: ${error.message}`);
    // The round trip refuses an anchor that contains itself.
    return tableOf(JSON.parse(JSON.stringify(document.toJS({ maxAliasCount: 1000 }))));
  } catch (error) {
    throw new FormatError(`is not valid YAML, ${messageChain(error).split('\n', 1).join('')}`);
  }
}

const tableOf = (value: unknown): Table => (isJsonObject(value) ? value : {});

/** Names in `$NAME` and `${NAME…}` of all values; `$$` is a dollar sign. */
function interpolated(value: unknown): string[] {
  if (typeof value === 'string')
    return [...value.matchAll(/\$(?:\$|\{?([A-Za-z_]\w*))/g)].flatMap(([, name]) => name ?? []);
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(interpolated) : [];
}

/** Entries of `environment` without a value. */
function passedThrough(environment: unknown): string[] {
  if (Array.isArray(environment))
    return environment.filter((entry) => typeof entry === 'string' && !entry.includes('='));
  return Object.entries(tableOf(environment)).flatMap(([name, value]) => (value === null ? [name] : []));
}

function* serviceWarnings(service: Table): Iterable<string> {
  const { image } = service;
  if (typeof image === 'string' && !/@sha256:[0-9a-f]{64}$/.test(image))
    yield `image ${image} has no digest, so its code can change under the same compose hash; add @sha256:…`;
  for (const key of ['build', 'env_file']) if (key in service) yield `${key} refers to files that are not measured`;
  if ('file' in tableOf(service['extends'])) yield 'extends refers to a file that is not measured';
  for (const key of ['image', 'entrypoint', 'command', 'volumes'])
    for (const name of new Set(interpolated(service[key]))) yield `anybody can seal ${name}, and it changes ${key}`;
}

function mountsAgent({ volumes }: Table): boolean {
  const sources = Array.isArray(volumes) ? volumes.map((one) => (isJsonObject(one) ? one['source'] : one)) : [];
  return sources.some((source) => typeof source === 'string' && AGENT_SOCKET.test(source));
}
