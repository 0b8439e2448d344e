// Derives the addresses and settings that follow from `[gcp]` in fleet.toml, and finds the faults of a fleet in the cloud.
import type { z } from 'zod';
import { mergeDocuments, valueAt } from '../../../lib/config/merge.ts';
import { projectNumberOf } from '../fleet-folder/cloud.ts';
import type { Folder } from '../fleet-folder/paths.ts';
import { type gcpTable, nameValue } from './cloud-schema.ts';
import type { FleetFile, Gcp, ReplicaEntry } from './entries.ts';
import type { Settings } from './machine-settings.ts';

export const GCP_PORTS = { main: 12_001, admin: 8001, agent: 8090 } as const;
const SERVICE_NAMES = ['kms-a', 'kms-b'];
/** The keys of `[machine]` that say nothing about a machine of Google's. */
const OF_HOSTS = [
  'key_provider',
  'cpus',
  'memory',
  'device',
  'qemu',
  'cpu_type',
  'vm_config',
  'events',
  'config_id',
  'secure_time',
];

export function gcpOf(folder: Folder, { project, domain, allow_from: allowFrom }: z.infer<typeof gcpTable>): Gcp {
  return { project, number: projectNumberOf(folder, project), domain, allowFrom };
}

export function addressesOn({ domain }: Gcp, name: string): Pick<ReplicaEntry, 'url' | 'admin'> {
  return { url: `https://${name}.${domain}:${GCP_PORTS.main}`, admin: `https://${name}.${domain}:${GCP_PORTS.admin}` };
}

/** The names that applications keep for ever, and that a person points at whichever machines serve. */
export const serviceHosts = ({ domain }: Gcp): string[] => SERVICE_NAMES.map((name) => `${name}.${domain}`);

/** The addresses that applications are given. */
export function kmsUrlsOf({ gcp, replicas }: FleetFile): string[] {
  if (gcp === null) return replicas.map(({ url }) => url);
  return serviceHosts(gcp).map((host) => `https://${host}:${GCP_PORTS.main}`);
}

/** Adds the project and the applications' names to the lists that the file has. */
export function withGcpSettings(settings: Settings, gcp: Gcp | null): Settings {
  if (gcp === null) return settings;
  // A value that is no list is left for the check of the settings to report.
  const plus = (key: string, more: readonly string[]): unknown => {
    const given = valueAt(settings, key) ?? [];
    return Array.isArray(given) ? [...new Set([...given.map(String), ...more])] : given;
  };
  return mergeDocuments(settings, {
    rpc: { alt_names: plus('rpc.alt_names', serviceHosts(gcp)) },
    core: { gcp_projects: plus('core.gcp_projects', gcp.number === null ? [] : [gcp.number]) },
  });
}

export function* cloudFaults({ gcp, timelock, config, replicas, apps }: FleetFile): Iterable<string> {
  if (timelock !== null && config.authApi.type !== 'chain') yield 'timelock: needs a policy on a chain';
  if (gcp !== null && config.backup === null)
    yield "settings.core.backup: is missing; without holders, one change of Google's firmware can lose every key";
  const ids = new Set<string>();
  for (const { name, id } of apps) {
    // A workload's upgrade deletes the machine of its name.
    if (replicas.some((one) => one.name === name)) yield `app.${name}: a replica has that name too`;
    if (id !== null && ids.has(id)) yield `app.${name}.id: another application has that id, and so the same keys`;
    ids.add(id ?? '');
  }
}

/** Finds what is missing or wrong for a replica that has a zone. */
export function* gcpReplicaFaults({ name, shape, isAdopted }: ReplicaEntry, index: number): Iterable<string> {
  if (isAdopted) yield `replica.${index}.zone: an adopted replica has url and admin in its place`;
  if (SERVICE_NAMES.includes(name)) yield `replica.${index}.name: is kept for applications; use one such as "kms-1"`;
  if (!nameValue.safeParse(name).success)
    yield `replica.${index}.name: must begin with a letter, and end without a hyphen`;
  for (const key of ['image', 'os_image'] as const) if (shape[key] === undefined) yield `machine.${key}: is missing`;
  for (const key of OF_HOSTS)
    if (key in shape)
      yield `machine.${key}: is not for a machine on Google Cloud; set it for each other replica instead`;
}
