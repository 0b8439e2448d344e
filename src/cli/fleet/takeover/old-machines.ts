// Reads the folder that `describe_kms` has made for a machine, and the files that later steps have added.
import { z } from 'zod';
import { isTable, valueAt } from '../../../lib/config/merge.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { hexText } from '../../../lib/config/values.ts';
import { composeInside } from '../../shared/compose/docker-compose.ts';
import { zoneValue } from '../../shared/fleet-file/cloud-schema.ts';
import type { Settings } from '../../shared/fleet-file/machine-settings.ts';
import type { GuideFolder } from '../folder/guide-folder.ts';
import { fleetSettingsOf, without } from './old-settings.ts';

/** The part of a machine that comes from its deployed files, and not from the templates beside them. */
export interface OldMachine {
  readonly zone: string;
  /** "" if only the configuration of `dstack-cloud` has it. */
  readonly project: string;
  readonly domain: string;
  readonly image: string;
  readonly osImageName: string;
  readonly appCompose: string;
  readonly settings: Settings;
  readonly tokenHash: string;
  readonly expectedRoot: string | null;
}

const appSchema = z.object({
  os_image: z.string(),
  gcp_config: z.object({ project: z.string().default(''), zone: zoneValue }),
});
const stateSchema = z.object({ project: z.string().default(''), status: z.string().default('') });
const deployedSchema = z.object({
  image: z.string(),
  settings: z.custom<Settings>(isTable),
  tokenHash: hexText(32),
  host: z.string().includes('.'),
  expectedRoot: z.string().nullable().default(null),
});

export const machineNames = (folder: GuideFolder): string[] => folder.foldersWith('{admin.token,deployed,root-ca.pem}');

/** `serve_kms` saves that certificate, and opens the firewall only afterwards. */
export const hasServed = (folder: GuideFolder, name: string): boolean => folder.has(`${name}/root-ca.pem`);

export const wasRemoved = (folder: GuideFolder, name: string): boolean => stateOf(folder, name).status === 'REMOVED';

/** The measurement or the device id that `verify_kms` has saved. */
export const savedHash = (folder: GuideFolder, name: string, file: 'measurement' | 'device'): string =>
  folder.read(`${name}/${file}`, hexText(32), (text) => text.trim());

function stateOf(folder: GuideFolder, name: string): z.infer<typeof stateSchema> {
  const file = `${name}/state.json`;
  return folder.has(file) ? folder.read(file, stateSchema) : stateSchema.parse({});
}

export function readOldMachine(folder: GuideFolder, name: string): OldMachine {
  const { os_image: osImageName, gcp_config: place } = folder.read(`${name}/app.json`, appSchema);
  const file = `${name}/shared/app-compose.json`;
  const { host, settings, ...deployed } = folder.read(file, deployedSchema, deployedValues);
  return {
    ...deployed,
    zone: place.zone,
    project: place.project || stateOf(folder, name).project,
    domain: host.slice(host.indexOf('.') + 1),
    osImageName,
    appCompose: folder.text(file),
    // `describe_kms` has put the machine's peers there.
    settings: fleetSettingsOf(without(settings, ['core.reserved_names'])).settings,
  };
}

function deployedValues(appCompose: string): unknown {
  const compose = composeInside(appCompose)?.document;
  const config: unknown = Reflect.get(Object(valueAt(compose, 'configs')), 'kms.toml');
  // Compose takes $$ for a single $.
  const settings = readToml(String(valueAt(config, 'content') ?? '').replaceAll('$$', () => '$'));
  return {
    image: valueAt(compose, 'services.kms.image'),
    settings,
    tokenHash: valueAt(settings, 'core.admin.auth_token_hash'),
    host: Reflect.get(Object(valueAt(settings, 'core.onboard.allowed_hosts')), 0),
    expectedRoot: valueAt(settings, 'core.expected_root'),
  };
}
