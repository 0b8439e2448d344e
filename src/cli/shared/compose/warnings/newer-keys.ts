import { listOf, type Table, tableOf } from '../tree.ts';
import { type Application, listed } from './application.ts';

/** The keys of a service that Compose 5.5 takes and the Compose of dstack's OS images refuses. `*` is any name or entry. */
const NEWER = [
  'build.no_cache_filter',
  'build.provenance',
  'build.sbom',
  'develop.watch.*.include',
  'develop.watch.*.initial_sync',
  'models',
  'networks.*.interface_name',
  'pre_start',
  'provider',
  'pull_refresh_after',
  'use_api_socket',
  'volumes.*.image',
  'volumes.*.volume.labels',
];

export function* newerKeyWarnings({ document, services }: Application): Iterable<string> {
  const places = [...services].flatMap(([name, service]) => newerIn(service).map((key) => `services.${name}.${key}`));
  if ('models' in document) places.push('models');
  if (places.length > 0) yield `${listed(places)}: too new for the Compose 2.26 of dstack's OS images`;
}

function newerIn(service: Table): string[] {
  const keys = NEWER.filter((key) => has(service, key.split('.')));
  if (/^(refresh|daily|weekly|every_)/.test(String(service['pull_policy']))) keys.push('pull_policy');
  if (listOf(service['volumes']).some((mount) => tableOf(mount)['type'] === 'image')) keys.push('volumes.*.type');
  return keys;
}

function has(value: unknown, [key, ...rest]: readonly string[]): boolean {
  if (key === undefined) return true;
  if (typeof value !== 'object' || value === null) return false;
  if (key === '*') return Object.values(value).some((child) => has(child, rest));
  return Object.hasOwn(value, key) && has(tableOf(value)[key], rest);
}
