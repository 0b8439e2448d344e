// A Compose file names paths of a guest. Override files point them at the folder that stands for one.
import { isAbsolute } from 'node:path';
import { Document } from 'yaml';
import { isJsonObject } from '../../encoding/json-fields.js';
import type { GuestFiles } from './guest-files.js';

type Table = Readonly<Record<string, unknown>>;
type Guest = Pick<GuestFiles, 'root' | 'locate'>;

const tableOf = (value: unknown): Table => (isJsonObject(value) ? value : {});
const listOf = (value: unknown): readonly unknown[] => (value === undefined ? [] : [value].flat());

/** Compose reads each `env_file` before it can print anything, so these come from the document as it is written. */
export function envFileOverride(document: Table, guest: Guest): string {
  const override = new Document({ services: {} });
  for (const [name, service] of Object.entries(tableOf(document['services']))) {
    const files = listOf(tableOf(service)['env_file']).map((entry) =>
      isJsonObject(entry) ? { ...entry, path: located(entry['path'], guest) } : located(entry, guest),
    );
    if (files.length === 0) continue;
    const list = override.createNode(files);
    list.tag = '!override';
    override.setIn(['services', name, 'env_file'], list);
  }
  return override.toString();
}

/** @param model the output of `docker compose config`, in which every path is absolute and every mount a table */
export function mountOverride(model: Table, guest: Guest): string {
  const each = (key: string, override: (entry: Table) => Table | null): Table =>
    Object.fromEntries(
      Object.entries(tableOf(model[key])).flatMap(([name, entry]) => {
        const changed = override(tableOf(entry));
        return changed === null ? [] : [[name, changed]];
      }),
    );
  const withFile = ({ file }: Table): Table | null => (file === undefined ? null : { file: located(file, guest) });
  return JSON.stringify({
    services: each('services', ({ volumes }) => {
      const binds = listOf(volumes)
        .map(tableOf)
        .filter(({ type }) => type === 'bind');
      // Compose merges mounts by their target.
      return { volumes: binds.map((bind) => ({ ...bind, source: located(bind['source'], guest) })) };
    }),
    volumes: each('volumes', ({ driver_opts: options }) => {
      const { o, device } = tableOf(options);
      return /\br?bind\b/.test(String(o)) ? { driver_opts: { device: located(device, guest) } } : null;
    }),
    secrets: each('secrets', withFile),
    configs: each('configs', withFile),
  });
}

/** Both the path and the result have `$$` for a dollar sign. */
function located(path: unknown, guest: Guest): unknown {
  if (typeof path !== 'string' || !isAbsolute(path)) return path;
  const root = guest.root.replaceAll('$', () => '$$');
  if (path === root || path.startsWith(`${root}/`)) return path;
  return guest.locate(path).replace(guest.root, () => root);
}
