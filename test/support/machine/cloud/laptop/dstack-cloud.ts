// Stands in for Phala's `dstack-cloud`, with its files, its defaults and the order of its steps. Unlike the real
// `deploy` and `start`, these return only when the machine has booted or failed.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Command, Option } from 'commander';
import type { Described } from '../google.ts';
import { ask, main } from './control.ts';
import * as project from './project.ts';

interface NewOptions extends Partial<Record<'osImage' | 'appId' | 'keyProvider' | 'storageFs', string>> {
  readonly gatewayEnabled?: boolean;
  readonly secureTime?: boolean;
  readonly instanceId: boolean;
  readonly project?: string;
  readonly zone?: string;
  readonly instanceName?: string;
  readonly machineType?: string;
  readonly dataSize?: string;
}

type State = Partial<Record<'instance_name' | 'project' | 'zone' | 'status', string>>;

const state = (): State => project.jsonOf('state.json');
const note = (line: string): void => console.error(`INFO - ${line}`);
const describe = (name: string): Promise<Described | null> => ask('describe', name);

function deployedName(): string {
  const name = state().instance_name;
  if (!name) throw new Error('No deployment found.');
  return name;
}

async function saveState(placed: State, status: string): Promise<void> {
  const address = (await describe(placed.instance_name ?? ''))?.address ?? '';
  project.writeJson('state.json', { ...placed, external_ip: address, internal_ip: address, status });
}

function create(name: string, options: NewOptions): void {
  if (existsSync(name)) throw new Error(`Directory '${name}' already exists.`);
  mkdirSync(name);
  process.chdir(name);
  mkdirSync('shared');
  if (options.appId !== undefined && !/^[0-9a-f]{40}$/i.test(options.appId))
    throw new Error('app_id must be exactly 40 hexadecimal characters');
  const app = project.newApp();
  const usesKms = (options.keyProvider ?? 'kms') === 'kms';
  project.writeJson('app.json', {
    ...app,
    name,
    os_image: options.osImage ?? app.os_image,
    gcp_config: {
      ...app.gcp_config,
      project: options.project ?? '',
      zone: options.zone ?? app.gcp_config.zone,
      instance_name: options.instanceName ?? `dstack-${name}`,
      machine_type: options.machineType ?? app.gcp_config.machine_type,
      data_size: Number(options.dataSize ?? app.gcp_config.data_size),
    },
    app_id: options.appId ?? app.app_id,
    env_file: usesKms ? app.env_file : undefined,
    gateway_enabled: usesKms && options.gatewayEnabled !== false,
    key_provider: options.keyProvider ?? app.key_provider,
    storage_fs: options.storageFs ?? app.storage_fs,
    // The real tool means to set this for every machine without a KMS, but the absent option overwrites that.
    no_instance_id: !options.instanceId,
    secure_time: options.secureTime === true,
  });
  writeFileSync('docker-compose.yaml', 'services:\n  nginx:\n    image: nginx:alpine\n    ports: ["80:80"]\n');
  writeFileSync('prelaunch.sh', '#!/bin/sh\n', { mode: 0o755 });
  if (usesKms) writeFileSync('.env', '# NAME=value\n');
  writeFileSync('.user-config', '{}');
  note(`Created new project: ${name}`);
}

function editConfig(): void {
  const gcp = { project: '', zone: 'us-central1-a', bucket: '' };
  const template = { services: project.DEFAULT_SERVICES, image_search_paths: ['~/.dstack/images'], gcp };
  if (!existsSync(project.CONFIG_FILE)) project.writeJson(project.CONFIG_FILE, template);
  execFileSync(process.env['EDITOR'] ?? 'vi', [project.CONFIG_FILE], { stdio: 'inherit' });
}

async function pull(wanted: string): Promise<void> {
  const [folder] = project.imageFolders();
  // The real tool ends with status 0 here too.
  if (folder === undefined) return console.error('ERROR - No image_search_paths configured in global config');
  const archive = /^https?:/.test(wanted) ? basename(wanted) : `${wanted}-uki.tar.gz`;
  if (existsSync(join(folder, archive))) throw new Error(`${archive} exists, and the real tool asks what to do`);
  const image = archive.replace(/(-uki)?\.tar\.gz$/, '');
  const files = await ask<Record<string, string>>('download', image);
  mkdirSync(join(folder, image), { recursive: true });
  writeFileSync(join(folder, archive), '');
  // The other archive of a release is for dstack hosts.
  if (!archive.endsWith('-uki.tar.gz')) return console.error('WARNING - Expected file not found: disk.raw');
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, image, name), content, 'base64');
  note(`Image ready: ${join(folder, image, 'disk.raw')}`);
}

/** The real tool does not see a boot, so its status is 0 whatever becomes of that. */
function reportBoot(error: string): void {
  if (error !== '') console.error(`The simulated machine failed to boot. Only a restart tries again.\n${error}`);
}

async function deploy(options: { readonly delete?: boolean }): Promise<void> {
  const app = project.loadApp();
  const place = project.placeOf(app);
  project.requirePlace(place);
  const name = place.instance_name;
  if ((await describe(name)) !== null) {
    if (options.delete !== true) throw new Error(`Instance '${name}' already exists. Use --delete to replace it.`);
    // Before any check of what is to replace it.
    await ask('delete', name);
  }
  const disk = project.imageFile(app.os_image, 'disk.raw');
  if (disk === undefined) throw new Error(`Boot image '${app.os_image}' not found.`);
  const sharedDisk = project.sharedDisk(app, () => project.writeSharedFiles(app));
  reportBoot(await ask('create', { name, zone: place.zone, bootDisk: project.textOf(disk), sharedDisk }));
  await saveState(place, 'RUNNING');
  note(`Deployed ${name}`);
}

async function showStatus(): Promise<void> {
  const { instance_name: name, project: id, zone } = state();
  const found = name ? await describe(name) : null;
  if (found === null) return note(name ? `Instance '${name}' not found in GCP` : 'No deployment found.');
  await saveState(state(), found.status);
  const address = found.address || 'N/A';
  const lines = { Instance: name, Project: id, Zone: zone, Status: found.status, 'External IP': address };
  for (const [label, value] of Object.entries(lines)) console.log(`${`${label}:`.padEnd(13)}${value}`);
}

async function stop(): Promise<void> {
  if ((await describe(deployedName())) === null) return note('The instance does not exist.');
  await ask('stop', deployedName());
  await saveState(state(), 'STOPPED');
}

async function start(): Promise<void> {
  reportBoot(await ask('start', deployedName()));
  await showStatus();
}

/** Asks nothing, and leaves the firewall's rules. */
async function remove({ keepImages }: { readonly keepImages?: boolean }): Promise<void> {
  if (!state().instance_name) return note('No deployment found.');
  await ask('delete', deployedName());
  if (keepImages !== true) await ask('deleteSharedImage', deployedName());
  await saveState(state(), 'REMOVED');
}

const program = new Command('dstack-cloud')
  .enablePositionalOptions()
  .option('-v, --verbose')
  .option('-C, --directory <folder>')
  .hook('preSubcommand', (self, command) => {
    const { directory = '.' } = self.opts<{ directory?: string }>();
    if (command.name() !== 'new') process.chdir(directory);
  });
const shortNames: Readonly<Record<string, string>> = {
  '--gw': '--gateway-enabled',
  '--no-gw': '--no-gateway-enabled',
  '--kp': '--key-provider',
  '--fs': '--storage-fs',
};
program
  .command('new <name>')
  .option('--os-image <name>')
  .option('--app-id <hex>')
  .option('--gateway-enabled')
  .option('--no-gateway-enabled')
  .addOption(new Option('--key-provider <kind>').choices(['kms', 'local', 'tpm', 'none']))
  .addOption(new Option('--storage-fs <kind>').choices(['ext4', 'zfs']))
  .option('--secure-time')
  .option('--no-secure-time')
  .option('--no-instance-id')
  .option('-p, --project <id>')
  .option('-z, --zone <zone>')
  .option('--instance-name <name>')
  .option('-m, --machine-type <type>')
  .option('--data-size <GB>')
  .action(create);
program.command('config-edit').action(editConfig);
program.command('pull <image>').action(pull);
program.command('prepare').action(() => project.writeSharedFiles(project.loadApp()));
program.command('deploy').option('-d, --delete').option('--force-boot-image').action(deploy);
program.command('status').action(showStatus);
program
  .command('logs')
  .option('-n, --lines <count>', '', '100')
  .action(async ({ lines }: { lines: string }) => {
    console.log((await ask<string>('console', deployedName())).split('\n').slice(-Number(lines)).join('\n'));
  });
program.command('stop').action(stop);
program.command('start').action(start);
program.command('remove').option('--keep-images').action(remove);

const firewall = program.command('fw');
const instanceOf = (given?: string): string =>
  given ?? state().instance_name ?? project.placeOf(project.loadApp()).instance_name;
const rule = (usage: string): Command =>
  firewall.command(usage).option('-i, --instance <name>').option('-p, --project <id>');
for (const action of ['allow', 'deny'] as const)
  rule(`${action} <port>`)
    .option('-s, --source <range>', '', (range, earlier: string[] = []) => [...earlier, range])
    .action(async (port: string, { instance, source = ['0.0.0.0/0'] }: { instance?: string; source?: string[] }) => {
      const isNew = await ask<boolean>('addRule', instanceOf(instance), {
        action,
        port: project.portOf(port),
        sources: source,
      });
      note(isNew ? `Created the rule to ${action} ${project.portOf(port)}` : 'The rule already exists');
    });
rule('remove <port>').action((port: string, { instance }: { instance?: string }) =>
  ask('removeRules', instanceOf(instance), project.portOf(port)),
);
rule('list').action(async ({ instance }: { instance?: string }) =>
  console.table(await ask('rules', instanceOf(instance))),
);

await main(async () => void (await program.parseAsync(process.argv.map((word) => shortNames[word] ?? word))));
