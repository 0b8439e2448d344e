// A Compose file names paths of a guest. Override files point them at the folder that stands for one.
import { isAbsolute, posix } from 'node:path';
import { Document } from 'yaml';
import { type Table, tableOf } from '../../shared/compose/tree.ts';
import type { ComposeSource } from '../../shared/compose/docker-compose.ts';
import { onMachine, pathsOf } from '../../shared/compose/warnings/paths.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import type { GuestFiles } from './guest-files.ts';

type Guest = Pick<GuestFiles, 'root' | 'locate'>;

const listOf = (value: unknown): readonly unknown[] => (value === undefined ? [] : [value].flat());

/** No override file can move these. @throws Error for a file that Compose would read from the laptop */
export function refuseLaptopFiles({ document, services }: ComposeSource): void {
  const included = listOf(document['include']).flatMap((entry) =>
    isJsonObject(entry) ? ['path', 'env_file', 'project_directory'].flatMap((key) => listOf(entry[key])) : [entry],
  );
  const read = [...services.values()]
    .flatMap((service) => [...pathsOf(service)])
    .flatMap(([key, path]) => (['volumes', 'env_file', 'devices'].includes(key) ? [] : [path]));
  const isOutside = (path: unknown): boolean =>
    typeof path === 'string' && (/^[/~]/.test(path) || !onMachine(path).startsWith('/dstack'));
  const outside = [...included, ...read].find(isOutside);
  if (outside !== undefined) throw new Error(`Compose would read ${String(outside)}, which is not on a machine`);
}

/** Compose reads each `env_file` before it can print anything, so these come from the document as it is written. */
export function envFileOverride(document: Table, guest: Guest): string {
  const override = new Document({ services: {} });
  for (const [name, service] of Object.entries(tableOf(document['services']))) {
    const files = listOf(tableOf(service)['env_file']).map((entry) =>
      isJsonObject(entry)
        ? { ...entry, path: located(fromWorkFolder(entry['path']), guest) }
        : located(fromWorkFolder(entry), guest),
    );
    if (files.length === 0) continue;
    const list = override.createNode(files);
    list.tag = '!override';
    override.setIn(['services', name, 'env_file'], list);
  }
  return override.toString();
}

const fromWorkFolder = (path: unknown): unknown =>
  typeof path === 'string' && /^~|\.\.\//.test(path) ? posix.resolve('/dstack', path.replace(/^~/, '/root')) : path;

/**
 * Keeps the project away from the laptop's files, and from the volumes and networks of other projects.
 * @param model the output of `docker compose config`, in which every path is absolute and every mount a table
 */
export function mountOverride(model: Table, guest: Guest): string {
  const prefix = `${String(model['name'])}_`;
  const ownName = ({ name }: Table): Table =>
    typeof name !== 'string' || name.startsWith(prefix) ? {} : { name: prefix + name };
  const each = (key: string, override: (entry: Table) => Table | null): Table =>
    Object.fromEntries(
      Object.entries(tableOf(model[key])).flatMap(([name, entry]) => {
        const changed = override(tableOf(entry));
        return changed === null ? [] : [[name, changed]];
      }),
    );
  const withFile = ({ file }: Table): Table | null => (file === undefined ? null : { file: located(file, guest) });
  return JSON.stringify({
    services: each('services', ({ volumes, build }) => {
      const binds = listOf(volumes)
        .map(tableOf)
        .filter(({ type }) => type === 'bind');
      // Compose merges mounts by their target.
      return {
        volumes: binds.map((bind) => ({ ...bind, source: located(bind['source'], guest) })),
        ...(isJsonObject(build) && { build: locatedBuild(build, guest) }),
      };
    }),
    volumes: each('volumes', (volume) => {
      const { o, device } = tableOf(volume['driver_opts']);
      return {
        ...ownName(volume),
        ...(/\br?bind\b/.test(String(o)) && { driver_opts: { device: located(device, guest) } }),
      };
    }),
    networks: each('networks', (network) =>
      /^(host|bridge|none)$/.test(String(network['name'])) ? null : ownName(network),
    ),
    secrets: each('secrets', withFile),
    configs: each('configs', withFile),
  });
}

/** A build must not take a tag from an image of the user's, so built images are named after the project. */
export function imageOverride(model: Table): string {
  const services = Object.entries(tableOf(model['services'])).map(([name, entry]) => [name, tableOf(entry)] as const);
  const override = new Document({ services: {} });
  const ownNames = new Map<string, string>();
  for (const [name, { image, build }] of services) {
    if (!isJsonObject(build)) continue;
    const own = `${String(model['name'])}-${name.toLowerCase()}`;
    for (const tag of [...listOf(image), ...listOf(build['tags'])]) ownNames.set(plainName(tag), own);
    override.setIn(['services', name, 'image'], own);
    for (const key of ['tags', 'cache_to'].filter((one) => one in build))
      override.setIn(['services', name, 'build', key], Object.assign(override.createNode([]), { tag: '!override' }));
  }
  for (const [name, { image, build }] of services) {
    const own = ownNames.get(plainName(image));
    if (own !== undefined && build === undefined) override.setIn(['services', name, 'image'], own);
  }
  return override.toString();
}

const plainName = (image: unknown): string => String(image).replace(/:latest$/, '');

function locatedBuild({ context, dockerfile, additional_contexts: more }: Table, guest: Guest): Table {
  const contexts = Object.entries(tableOf(more)).map(([name, path]) => [name, located(path, guest)]);
  return {
    context: located(context, guest),
    dockerfile: located(fromWorkFolder(dockerfile), guest),
    ...(contexts.length > 0 && { additional_contexts: Object.fromEntries(contexts) }),
  };
}

/** Both the path and the result have `$$` for a dollar sign. */
function located(path: unknown, guest: Guest): unknown {
  if (typeof path !== 'string' || !isAbsolute(path)) return path;
  const root = guest.root.replaceAll('$', () => '$$');
  if (path === root || path.startsWith(`${root}/`)) return path;
  return guest.locate(path).replace(guest.root, () => root);
}
