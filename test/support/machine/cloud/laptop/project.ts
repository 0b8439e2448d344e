// The files of a project of `dstack-cloud`, and its global configuration.
import { randomBytes, randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { encryptedEnv } from './encrypted-env.ts';

export const CONFIG_FILE = join(homedir(), '.config/dstack-cloud/config.json');
let configFile = CONFIG_FILE;

interface Config {
  readonly services?: { readonly kms_urls?: string[]; readonly gateway_urls?: string[]; readonly pccs_url?: string };
  readonly image_search_paths?: readonly string[];
  readonly gcp?: Partial<App['gcp_config']>;
}

/** The vendor's own test services, which no machine here can reach. */
export const DEFAULT_SERVICES = {
  kms_urls: ['https://kms.tdxlab.dstack.org:12001'],
  gateway_urls: ['https://gateway.tdxlab.dstack.org:12002'],
  pccs_url: '',
};

export type App = ReturnType<typeof newApp>;

export function newApp() {
  return {
    name: 'myapp',
    os_image: 'dstack-cloud-0.6.0',
    gcp_config: {
      project: '',
      zone: 'us-central1-a',
      instance_name: '',
      machine_type: 'c3-standard-4',
      boot_image: '',
      boot_image_tar: '',
      data_image: 'dstack-data-disk',
      data_size: 20,
      bucket: '',
      network: 'default',
      subnet: '',
      service_account: '',
      scopes: [],
      tags: [] as string[],
      labels: {},
    },
    instance_id_seed: randomBytes(20).toString('hex'),
    app_id: randomBytes(20).toString('hex'),
    docker_compose_file: 'docker-compose.yaml',
    prelaunch_script: 'prelaunch.sh',
    env_file: '.env',
    gateway_enabled: true,
    public_logs: true,
    public_sysinfo: true,
    public_tcbinfo: true,
    key_provider: 'kms',
    storage_fs: 'ext4',
    no_instance_id: false,
    secure_time: false,
    allowed_envs: [] as string[],
    key_provider_id: '',
  };
}

/** As Python reads a text: every kind of line break becomes a line feed. Empty without the file. */
export const textOf = (path: string): string =>
  existsSync(path) ? readFileSync(path, 'utf8').replaceAll(/\r\n?/g, '\n') : '';

export const jsonOf = <T>(path: string): T => JSON.parse(textOf(path) || '{}') as T;

/** As Python writes JSON: in ASCII, and without a last line break. The compose hash depends on that. */
export function writeJson(path: string, value: unknown): void {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, JSON.stringify(value, null, 2).replaceAll(/[^\n -~]/g, escape));
}

export function useConfig(path: string): void {
  configFile = path;
}

export const config = (): Config => jsonOf(configFile);

export const expanded = (path: string): string => path.replace(/^~(?=\/|$)/, homedir());

export const imageFolders = (): string[] => (config().image_search_paths ?? []).map((path) => resolve(expanded(path)));

/** The first file of that name among the pulled copies of an image. */
export const imageFile = (image: string, name: string): string | undefined =>
  imageFolders()
    .map((folder) => join(folder, image, name))
    .find((path) => existsSync(path));

/** Keys that the tool does not know are dropped without a word. @param more further keys, and other defaults */
export function loadApp(more: object = {}): App {
  if (!existsSync('app.json')) throw new Error(`No app.json found in ${process.cwd()}.`);
  const [defaults, written] = [{ ...newApp(), ...more }, jsonOf<Partial<App>>('app.json')];
  const known = Object.entries(written).filter(([key]) => key in defaults);
  const app = { ...defaults, ...Object.fromEntries(known) };
  const { app_id, instance_id_seed } = defaults;
  const ids = { app_id: app.app_id || app_id, instance_id_seed: app.instance_id_seed || instance_id_seed };
  const whole = { ...app, ...ids, gcp_config: { ...defaults.gcp_config, ...written.gcp_config } };
  if (!written.app_id || !written.instance_id_seed) writeJson('app.json', whole);
  return whole;
}

/** The global values count only where the project's are empty, which its zone never is. */
export function placeOf({ gcp_config: own }: App): Record<'project' | 'zone' | 'instance_name', string> {
  const pick = (key: 'project' | 'zone' | 'instance_name'): string => own[key] || (config().gcp?.[key] ?? '');
  return { project: pick('project'), zone: pick('zone'), instance_name: pick('instance_name') };
}

export function requirePlace(place: ReturnType<typeof placeOf>): void {
  const missing = Object.entries(place).flatMap(([key, value]) => (value === '' ? [key] : []));
  if (missing.length > 0) throw new Error(`Missing required GCP configuration: ${missing.join(', ')}.`);
}

/** @returns as in `8090/tcp` */
export function portOf(text: string): string {
  const [, port, protocol = 'tcp'] = /^(\d+)(?:\/(tcp|udp))?$/i.exec(text) ?? [];
  if (!(Number(port) >= 1 && Number(port) <= 65_535)) throw new Error(`Invalid port '${text}'.`);
  return `${Number(port)}/${protocol.toLowerCase()}`;
}

/** Quotes stay part of a value. */
export function variablesOf({ env_file }: App): Map<string, string> {
  const lines = textOf(env_file)
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line.includes('=') && !line.startsWith('#'));
  return new Map(lines.map((line) => [line.replace(/\s*=.*/, ''), line.replace(/.*?=\s*/, '')]));
}

/** The real tool passes the names through a set of Python, whose order differs from run to run. */
function allowedNames(app: App): readonly string[] {
  const names = [...variablesOf(app).keys()];
  if (names.length === 0) return app.allowed_envs;
  const left = [...new Set([...app.allowed_envs, ...names])];
  return Array.from({ length: left.length }).flatMap(() => left.splice(randomInt(left.length), 1));
}

/** Base64 by name. An earlier shared/.encrypted-env is shipped too. @param writeFiles fills shared/ */
export function sharedDisk(app: App, writeFiles: () => void): Record<string, string> {
  if (existsSync(app.env_file) && app.key_provider !== 'kms')
    throw new Error(`${app.env_file} found but KMS is not enabled.`);
  const variables = variablesOf(app);
  if (variables.size > 0) {
    const [kmsUrl] = config().services?.kms_urls ?? [];
    if (kmsUrl === undefined) throw new Error('KMS enabled but no kms_urls configured in global config');
    mkdirSync('shared', { recursive: true });
    writeFileSync('shared/.encrypted-env', encryptedEnv(variables, app.app_id, kmsUrl));
  }
  writeFiles();
  const shared = ['app-compose.json', '.sys-config.json', '.instance_info', '.encrypted-env'];
  const paths = [...shared.map((name) => `shared/${name}`), '.user-config'].filter((path) => existsSync(path));
  return Object.fromEntries(paths.map((path) => [basename(path), readFileSync(path, 'base64')]));
}

export function writeSharedFiles(app: App): void {
  const hash = textOf(imageFile(app.gcp_config.boot_image || app.os_image, 'auth_hash.txt') ?? '').trim();
  writeHostFiles(app, `{"spec_version": 2, "os_image_hash": "${hash}"}`);
  writeAppCompose(app);
}

export function writeHostFiles(app: App, vmConfig: string): void {
  const { instance_id_seed, app_id } = app;
  writeJson('shared/.instance_info', { instance_id_seed, app_id });
  const { kms_urls = [], gateway_urls = [], pccs_url = '' } = config().services ?? {};
  writeJson('shared/.sys-config.json', {
    kms_urls: kms_urls.length > 0 ? kms_urls : DEFAULT_SERVICES.kms_urls,
    gateway_urls: gateway_urls.length > 0 ? gateway_urls : DEFAULT_SERVICES.gateway_urls,
    pccs_url,
    vm_config: vmConfig,
  });
}

export function writeAppCompose(app: App): void {
  writeJson('shared/app-compose.json', {
    manifest_version: 2,
    name: app.name,
    runner: 'docker-compose',
    docker_compose_file: textOf(app.docker_compose_file),
    gateway_enabled: app.gateway_enabled,
    public_logs: app.public_logs,
    public_sysinfo: app.public_sysinfo,
    public_tcbinfo: app.public_tcbinfo,
    key_provider_id: app.key_provider_id,
    allowed_envs: allowedNames(app),
    no_instance_id: app.no_instance_id,
    secure_time: app.secure_time,
    key_provider: app.key_provider,
    storage_fs: app.storage_fs,
    pre_launch_script: textOf(app.prelaunch_script),
  });
}
