// The applications of the guide: each has a file <name>.id, and either a project of `dstack-cloud` or an enclave's folder.
import { z } from 'zod';
import { valueAt } from '../../../lib/config/merge.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { hexText } from '../../../lib/config/values.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { nameValue, zoneValue } from '../../shared/fleet-file/cloud-schema.ts';
import type { AppEntry, FleetFile } from '../../shared/fleet-file/entries.ts';
import { editToml } from '../../shared/fleet-file/toml-edit.ts';
import { namedFileExists } from '../../shared/fleet-folder/named-files.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { APP_COMPOSE } from '../../shared/project/project.ts';
import { shortHash } from '../apps/version-name.ts';
import { enclaveHash } from '../apps/versions.ts';
import { type App, newApp, saveApps, type Version } from '../folder/apps.ts';
import type { GuideFolder } from '../folder/guide-folder.ts';
import type { PolicyView } from '../policy/policy.ts';
import { refused } from '../run.ts';

const projectSchema = z.object({ gcp_config: z.object({ zone: zoneValue }) });
const manifestSchema = z.object({ key_provider_id: z.string().default('') });
const GONE_FROM_AGENT = ['default.core.profile', 'default.core.accept'].map((key) => ({ key, value: null }));

/** The tables `[app.<name>]` of fleet.toml, by name. */
export function appTables(folder: GuideFolder): Record<string, Record<string, string>> {
  const tables = folder.find('*.id').map((file): [string, Record<string, string>] => {
    const name = file.slice(0, -'.id'.length);
    if (!nameValue.safeParse(name).success)
      throw refused(
        `the name of an application can have only lower-case letters, digits and hyphens. Rename ${folder.path(file)}, and that application's other files`,
      );
    const id = folder.read(file, hexText(20), (text) => text.trim());
    if (folder.has(`${name}.eif`) || folder.has(`${name}/agent.toml`)) return [name, { id, enclave: `${name}.eif` }];
    const project = `${name}/app.json`;
    const place = folder.has(project) ? folder.read(project, projectSchema).gcp_config : {};
    return [name, { id, compose: `${name}/docker-compose.yaml`, ...place }];
  });
  return Object.fromEntries(tables);
}

/** An enclave's next version is built in apps/<name>, so the operator's edits go there. */
export async function copyEnclaveFiles({ apps }: FleetFile, folder: GuideFolder): Promise<void> {
  for (const { name } of apps.filter(({ kind }) => kind === 'enclave'))
    for (const file of ['Containerfile', 'start', 'agent.toml'].filter((one) => folder.has(`${name}/${one}`))) {
      const text = folder.text(`${name}/${file}`);
      if (file === 'agent.toml') await folder.saveForApp(name, file, editToml(text, GONE_FROM_AGENT));
      else await folder.saveForApp(name, file, text, file === 'start' ? 0o755 : 0o644);
    }
}

/**
 * Makes the version in each application's files its first one, provided that the policy allows it and that it pins one of
 * these roots. Otherwise revoking that version could pass for revoking the one that runs.
 */
export async function recordVersions(
  fleet: FleetFile,
  folder: GuideFolder,
  roots: readonly Root[],
  allowed: PolicyView['versions'],
): Promise<void> {
  const apps: [string, App][] = [];
  for (const entry of fleet.apps) {
    const { name, id } = entry;
    const found = await versionInFiles(folder, entry);
    if (id === null || found === null || !allowed.get(id)?.listed.includes(found.facts.composeHash)) continue;
    const rootEpoch = roots.findIndex(({ ca_pubkey }) => ca_pubkey === found.pin);
    const root = roots[rootEpoch]?.k256_pubkey;
    if (root === undefined) continue;
    const version = { ...found.facts, gcpProjects: null, rootEpoch, root, wasAllowed: true, request: null };
    if (found.manifest !== undefined)
      await folder.saveForApp(name, `${shortHash(version.composeHash)}/${APP_COMPOSE}`, found.manifest);
    apps.push([name, { ...newApp(id), versions: [version] }]);
  }
  await saveApps(fleet, apps);
}

interface Found {
  readonly facts: Pick<Version, 'composeHash' | 'osImages' | 'platforms'>;
  readonly pin: unknown;
  /** A workload's app-compose.json, by which the signers' check names the version. */
  readonly manifest?: string;
}

async function versionInFiles(folder: GuideFolder, { name, kind, file }: AppEntry): Promise<Found | null> {
  if (kind === 'compose') {
    const path = `${name}/shared/${APP_COMPOSE}`;
    if (!folder.has(path)) return null;
    const [manifest, pin] = [folder.text(path), folder.read(path, manifestSchema).key_provider_id];
    return { facts: { composeHash: hex(sha256(manifest)), osImages: [], platforms: ['gcp-tdx'] }, pin, manifest };
  }
  if (!folder.has(`${name}/agent.toml`)) return null;
  const agent = folder.read(`${name}/agent.toml`, z.unknown(), readToml);
  if (!namedFileExists(file)) return null;
  const hash = await enclaveHash(file);
  const pin = valueAt(agent, 'default.core.provisioning.key_provider_id');
  return { facts: { composeHash: hash, osImages: [hash], platforms: ['nitro'] }, pin };
}
