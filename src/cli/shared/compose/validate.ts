import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import { buildOf, type Services } from './extends.ts';
import { documentShape, serviceShape } from './schema.ts';
import { check } from './shape.ts';
import { mountsOf } from './short-forms.ts';
import { hasVariable, interpolate, MissingVariable } from './template.ts';
import {
  assignmentsOf,
  eachText,
  listOf,
  mistakeAt,
  namesOf,
  type Path,
  shortened,
  shortOr,
  type Table,
  tableOf,
  textsOf,
} from './tree.ts';

/** Refuses what Compose would refuse whatever is sealed. @throws FormatError for the first mistake */
export function validate(document: Table, services: Services): void {
  check(documentShape, document, []);
  const templates = new Set<string>();
  eachText(document, (text, path) => {
    if (text.includes('${') && !templates.has(text)) checkTemplate(text, path);
    templates.add(text);
  });
  for (const [name, service] of services) check(serviceShape, service, ['services', name]);
  checkResources(document);
  // Compose looks no closer at a service that no profile starts.
  const started = new Map([...services].filter(([, service]) => !isInProfile(service)));
  for (const [name, service] of started) {
    checkService(service, ['services', name]);
    // An included file may define what this one refers to.
    if (!('include' in document)) checkReferences(document, services, name, service);
  }
  checkOrder(started);
  checkContainerNames(started);
}

const isInProfile = (service: Table): boolean => textsOf(service['profiles']).length > 0;
const isTrue = (value: unknown): boolean => /^(true|y|yes|on)$/i.test(String(value));

function checkTemplate(text: string, path: Path): void {
  // Compose reads a default only if its variable is not set, and an alternative only if it is.
  for (const value of ['set', undefined]) {
    const result = tryRead(() => interpolate(text, () => value));
    if (result instanceof FormatError && !(result instanceof MissingVariable)) throw mistakeAt(path, result.message);
  }
}

function checkResources(document: Table): void {
  for (const [kind, sources] of [
    ['secrets', ['file', 'environment']],
    ['configs', ['file', 'environment', 'content']],
  ] as const)
    for (const [name, value] of Object.entries(tableOf(document[kind]))) {
      const entry = tableOf(value);
      const count = sources.filter((key) => key in entry).length;
      if (count > 1 || (count === 0 && (!('external' in entry) || (kind === 'secrets' && entry['external'] === false))))
        throw mistakeAt([kind, name], `needs exactly one of ${sources.join(', ')}`);
    }
  for (const [name, value] of Object.entries(tableOf(document['volumes']))) {
    const other = Object.keys(tableOf(value)).find((key) => !/^(name$|external$|x-)/.test(key));
    if (other !== undefined && isTrue(tableOf(value)['external']))
      throw mistakeAt(['volumes', name], `is external, so it cannot have ${other}`);
  }
}

/** Keys of a service that Compose also takes under `deploy`, where they must then have the same value. */
const TWINS = {
  scale: ['replicas'],
  cpus: ['resources', 'limits', 'cpus'],
  pids_limit: ['resources', 'limits', 'pids'],
  mem_limit: ['resources', 'limits', 'memory'],
  mem_reservation: ['resources', 'reservations', 'memory'],
};

/** A number or a size; NaN if there is none, or if it has a variable. */
function amountOf(value: unknown): number {
  const [, digits, unit = 'b'] = /^([\d.]+) ?([bkmgtp])?/i.exec(String(value)) ?? [];
  return hasVariable(String(value)) ? NaN : Number(digits) * 1024 ** 'bkmgtp'.indexOf(unit.toLowerCase());
}

function checkService(service: Table, at: Path): void {
  const build = buildOf(service['build']);
  if (!service['image'] && !['build', 'provider', 'extends'].some((key) => key in service))
    throw mistakeAt(at, 'has neither image nor build');
  if (build['dockerfile'] && build['dockerfile_inline'])
    throw mistakeAt([...at, 'build'], 'has both dockerfile and dockerfile_inline');
  const mode = shortOr(service, 'network_mode') ?? '';
  if (mode !== '' && !hasVariable(mode) && namesOf(service['networks']).length > 0)
    throw mistakeAt(at, 'has both network_mode and networks');
  const { test } = tableOf(service['healthcheck']);
  if (Array.isArray(test) && test.length > 0 && !/^(CMD|CMD-SHELL|NONE)$|\$/.test(test[0]))
    throw mistakeAt([...at, 'healthcheck', 'test'], 'must begin with CMD, CMD-SHELL or NONE');
  for (const [key, path] of Object.entries(TWINS)) {
    const group = path.slice(0, -1).reduce((value, step) => tableOf(value)[step], service['deploy']);
    // A group of limits that lacks one has it as 0.
    const twin = tableOf(group)[path.at(-1) ?? ''] ?? (key !== 'scale' && isJsonObject(group) ? 0 : undefined);
    if (Math.abs(amountOf(service[key]) - amountOf(twin)) > 0 && amountOf(service[key]) !== 0)
      throw mistakeAt(at, `has different values in ${key} and deploy.${path.join('.')}; set it under deploy alone`);
  }
  if (service['container_name'] && Number(service['scale'] ?? tableOf(service['deploy'])['replicas']) > 1)
    throw mistakeAt(at, 'has a container_name, so it cannot have several replicas');
  const spaced =
    Array.isArray(service['environment']) &&
    assignmentsOf(service['environment']).find(([name]) => /\s/.test(name.slice(-1)));
  if (spaced) throw mistakeAt([...at, 'environment'], 'has a name with a blank after it; write NAME=value');
  const sourceless = listOf(service['volumes'])
    .map(tableOf)
    .some((entry) => entry['type'] === 'bind' && !('source' in entry));
  if (sourceless) throw mistakeAt([...at, 'volumes'], 'has a bind mount without a source');
  const { devices } = tableOf(tableOf(tableOf(service['deploy'])['resources'])['reservations']);
  if (
    [...listOf(devices), ...listOf(service['gpus'])].map(tableOf).some((one) => 'count' in one && 'device_ids' in one)
  )
    throw mistakeAt(at, 'asks for devices by both count and device_ids');
  const platforms = [...textsOf(service['platform']), ...textsOf(build['platforms'])];
  if (
    service['platform'] &&
    platforms.length > 1 &&
    !platforms.some(hasVariable) &&
    platforms.lastIndexOf(platforms[0] ?? '') === 0
  )
    throw mistakeAt([...at, 'build', 'platforms'], 'must list the platform of the service');
  const scratch = new Set(textsOf(service['tmpfs']).map((entry) => entry.split(':', 1).join('')));
  const twice = mountsOf(service)
    .map(({ target }) => target)
    .find((target) => scratch.has(target));
  if (twice !== undefined) throw mistakeAt(at, `mounts ${shortened(twice)} under both tmpfs and volumes`);
}

function checkReferences(document: Table, services: Services, name: string, service: Table): void {
  const sources = (value: unknown): string[] => listOf(value).flatMap((entry) => shortOr(entry, 'source') ?? []);
  const volumes = mountsOf(service).flatMap(({ type, source, isChosen }) =>
    type === 'volume' && source !== '' && !isChosen ? [source] : [],
  );
  const wanted = {
    volumes,
    networks: namesOf(service['networks']).filter((network) => network !== 'default'),
    configs: sources(service['configs']),
    secrets: [...sources(service['secrets']), ...sources(buildOf(service['build'])['secrets'])],
    models: namesOf(service['models']),
  };
  for (const [kind, names] of Object.entries(wanted)) {
    const missing = names.find((one) => !hasVariable(one) && !Object.hasOwn(tableOf(document[kind]), one));
    if (missing !== undefined)
      throw mistakeAt(['services', name], `uses ${shortened(missing)}, which is not under the top-level key ${kind}`);
  }
  for (const other of dependenciesOf(service).filter((one) => !hasVariable(one))) {
    const found = services.get(other);
    if (found === undefined)
      throw mistakeAt(['services', name], `depends on ${shortened(other)}, which is not under services`);
    const isRequired = !/^(false|n|no|off)$|\$/i.test(
      String(tableOf(tableOf(service['depends_on'])[other])['required']),
    );
    if (isRequired && isInProfile(found) && textsOf(found['profiles']).every((profile) => !hasVariable(profile)))
      throw mistakeAt(['services', name], `depends on ${shortened(other)}, which only a profile starts`);
  }
}

function dependenciesOf(service: Table): string[] {
  const before = (text: string): string => (hasVariable(text) ? text : text.split(':', 1).join(''));
  const shared = ['network_mode', 'ipc', 'pid', 'uts', 'cgroup'].flatMap(
    (key) => /^service:(.*)/s.exec(String(service[key]))?.[1] ?? [],
  );
  const borrowed = textsOf(service['volumes_from']).filter((entry) => !entry.startsWith('container:'));
  return [...namesOf(service['depends_on']), ...shared, ...[...textsOf(service['links']), ...borrowed].map(before)];
}

/** Takes out the services that wait for nothing, until none or a circle is left. */
function checkOrder(services: Services): void {
  const waiting = new Map(
    [...services].map(([name, service]) => [name, new Set(dependenciesOf(service).filter((one) => services.has(one)))]),
  );
  const dependents = new Map([...services.keys()].map((name) => [name, [] as string[]]));
  for (const [name, needs] of waiting) for (const need of needs) dependents.get(need)?.push(name);
  const ready = [...waiting].flatMap(([name, needs]) => (needs.size === 0 ? [name] : []));
  for (const name of ready) {
    waiting.delete(name);
    for (const dependent of dependents.get(name) ?? []) {
      const needs = waiting.get(dependent);
      if (needs?.delete(name) === true && needs.size === 0) ready.push(dependent);
    }
  }
  if (waiting.size > 0)
    throw mistakeAt([], `has services that wait for each other: ${shortened([...waiting.keys()].join(', '))}`);
}

function checkContainerNames(services: Services): void {
  const owners = new Map<string, string>();
  for (const [name, service] of services) {
    const container = shortOr(service, 'container_name');
    if (container === undefined) continue;
    const owner = owners.get(container);
    if (owner !== undefined) throw mistakeAt(['services', name], `has the same container_name as ${shortened(owner)}`);
    owners.set(container, name);
  }
}
