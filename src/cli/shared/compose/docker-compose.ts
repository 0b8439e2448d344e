import { isVariableName } from '../../../lib/crypto/sealed-env/variables.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { decodeText, positionIn } from '../../../lib/encoding/text.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import { AGENT_SERVICE } from './agent-service.ts';
import { type Services, servicesOf } from './extends.ts';
import { variablesIn } from './template.ts';
import { assignmentsOf, eachText, type Table, tableOf } from './tree.ts';
import { validate } from './validate.ts';
import { readYaml } from './yaml.ts';

export interface ComposeSource {
  /** With LF line ends and no byte order mark, so that every checkout gives the same hash. */
  readonly text: string;
  /** Parsed, with aliases and merge keys resolved. Variables are not interpolated. Aliases share their value. */
  readonly document: Table;
  /** With what they inherit through `extends`. */
  readonly services: Services;
  /** Its `name`, else that of its first own service. Docker's default, the folder, differs between checkouts. */
  readonly name: string;
  /** The variables that it takes from the environment, sorted. */
  readonly variables: readonly string[];
}

const MAX_BYTES = 256 * 1024;

/** Reads a file that is to be measured, and refuses what Compose would. @throws FormatError */
export function readDockerCompose(bytes: Uint8Array): ComposeSource {
  return readComposeSource(bytes, validate);
}

/** The Compose file in the text of an `app-compose.json`, whatever Compose thinks of it. Null if none can be read. */
export function composeInside(appCompose: string): ComposeSource | null {
  const source = tryRead(() =>
    readComposeSource(Buffer.from(String(tableOf(readJson(appCompose, () => undefined))['docker_compose_file']))),
  );
  return source instanceof FormatError ? null : source;
}

function readComposeSource(bytes: Uint8Array, judge?: typeof validate): ComposeSource {
  if (bytes.length > MAX_BYTES) throw new FormatError(`is larger than ${MAX_BYTES / 1024} KiB`);
  const text = decodeText(bytes).replaceAll(/\r\n?/g, '\n');
  if (judge !== undefined) refuseOtherLineEnds(text);
  const document = tableOf(readYaml(text));
  const services = servicesOf(document);
  // A misspelt `services` gets the better message there.
  if (Object.keys(document).some((key) => /serv/i.test(key))) judge?.(document, services);
  const [first] = [...services.keys()].toSorted((a, b) => Number(a === AGENT_SERVICE) - Number(b === AGENT_SERVICE));
  if (first === undefined) throw new FormatError('is no Docker Compose file: it has no services');
  const name = typeof document['name'] === 'string' ? document['name'] : first;
  return { text, document, services, name, variables: variablesOf(document) };
}

/** Compose's reader follows YAML 1.1, where these end a line. Ours would take the next line for the rest of a comment. */
function refuseOtherLineEnds(text: string): void {
  const at = text.search(/[\u0085\u2028\u2029]/);
  if (at === -1) return;
  const code = text.charCodeAt(at).toString(16).padStart(4, '0');
  throw new FormatError(
    `has the invisible character U+${code} at ${positionIn(text, at)}, where Compose begins a new line. Remove it, or write \\u${code} between double quotes`,
  );
}

function variablesOf(document: Table): string[] {
  const names = new Set<string>();
  eachText(document, (text) => variablesIn(text).forEach((name) => names.add(name)));
  for (const service of Object.values(tableOf(document['services'])))
    for (const [name, value] of assignmentsOf(tableOf(service)['environment'])) if (value === null) names.add(name);
  for (const kind of ['secrets', 'configs'])
    for (const entry of Object.values(tableOf(document[kind]))) names.add(String(tableOf(entry)['environment'] ?? ''));
  return [...names].filter(isVariableName).toSorted();
}
