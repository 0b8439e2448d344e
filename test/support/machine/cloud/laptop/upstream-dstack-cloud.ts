// Stands in for the version of upstream's `dstack-cloud` that upstream-script.ts pins. It asks of the project what that
// asks, in the same order, so a failure leaves the same things behind.
import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Command } from 'commander';
import { tarOf } from '../../../tar.ts';
import { ask, main } from './control.ts';
import * as project from './project.ts';
import { type App, loadApp, writeSharedFiles } from './upstream-project.ts';

type Place = Record<'instance_name' | 'project' | 'zone', string>;
type State = Place & Partial<Record<'status' | 'shared_image', string>>;

interface Described {
  readonly status: string;
  readonly networkInterfaces: readonly [{ networkIP: string; accessConfigs: readonly [{ natIP?: string }] }];
}

const note = (line: string): void => console.error(`INFO - ${line}`);
const orNull = <T>(answer: Promise<T>): Promise<T | null> => answer.catch(() => null);
const compute = ({ project: id }: Place, ...words: string[]): Promise<string> =>
  ask('gcloud', 'compute', ...words, `--project=${id}`);
const onInstance = (place: Place, verb: string, ...flags: string[]): Promise<string> =>
  compute(place, 'instances', verb, place.instance_name, `--zone=${place.zone}`, ...flags);
const describe = async (place: Place): Promise<Described | null> =>
  JSON.parse((await orNull(onInstance(place, 'describe', '--format=json'))) ?? 'null') as Described | null;

function deployed(): State | null {
  const state = project.jsonOf<State>('state.json');
  return state.instance_name ? state : null;
}

function requireDeployed(): State {
  const state = deployed();
  if (state === null) throw new Error('No deployment found.');
  return state;
}

/** @returns the external address */
function saveState(state: State, status: string, found: Described | null): string {
  const [first] = found?.networkInterfaces ?? [];
  const external_ip = first?.accessConfigs[0].natIP ?? '';
  project.writeJson('state.json', { ...state, external_ip, internal_ip: first?.networkIP ?? '', status });
  return external_ip;
}

/** Replaces an image of that name. The upload stays in the bucket. @returns its URL */
async function publish({ gcp_config: gcp }: App, name: string, disk: Buffer | string, features = 'GVNIC') {
  const url = `${gcp.bucket || `gs://${gcp.project}-dstack`}/${name}.tar.gz`;
  await ask('upload', url, gzipSync(tarOf({ 'disk.raw': disk })).toString('base64'));
  await orNull(compute(gcp, 'images', 'delete', name));
  await compute(gcp, 'images', 'create', name, `--source-uri=${url}`, `--guest-os-features=${features}`);
  return url;
}

const createdAt = (place: Place, image: string): Promise<string | null> =>
  orNull(compute(place, 'images', 'describe', image, '--format=value(creationTimestamp)'));

/** An image of the right name is used as it is, unless the local disk has changed since it was made. */
async function bootImage(app: App, isForced: boolean): Promise<string> {
  const name = app.gcp_config.boot_image || app.os_image.replaceAll('.', '-');
  const disk = project.imageFile(app.os_image, 'disk.raw');
  if (disk === undefined) throw new Error(`Boot image '${app.os_image}' not found.`);
  const created = await createdAt(app.gcp_config, name);
  if (isForced || created === null || statSync(disk).mtimeMs > Date.parse(created.trim()))
    await publish(app, name, readFileSync(disk), 'UEFI_COMPATIBLE,TDX_CAPABLE,GVNIC');
  return name;
}

async function deploy(options: { readonly delete?: boolean; readonly forceBootImage?: boolean }): Promise<void> {
  const app = loadApp();
  const { instance_name: name, project: id, zone, data_image, data_size, network, tags } = app.gcp_config;
  const place = { instance_name: name, project: id, zone };
  project.requirePlace(place);
  if ((await describe(place)) !== null) {
    if (options.delete !== true) throw new Error(`Instance '${name}' already exists. Use --delete to replace it.`);
    // Before any check of what is to replace it.
    await onInstance(place, 'delete');
  }
  const images = { boot_image: await bootImage(app, options.forceBootImage === true), data_image };
  const shared_image = `${name}-shared`;
  await publish(app, shared_image, JSON.stringify(project.sharedDisk(app, () => writeSharedFiles(app))));
  if ((await createdAt(place, data_image)) === null)
    await ask('gcloud', 'storage', 'rm', await publish(app, data_image, 'an empty partition'));
  await onInstance(
    place,
    'create',
    '--confidential-compute-type=TDX',
    `--image=${images.boot_image}`,
    `--create-disk=size=${data_size}GB,image=${data_image}`,
    `--create-disk=image=${shared_image}`,
    `--network=${network}`,
    `--tags=${[...tags, `fw-${name}`].join(',')}`,
  );
  const state = { platform: 'gcp', ...place, ...images, shared_image };
  note(`External IP: ${saveState(state, 'RUNNING', await describe(place))}`);
}

async function showStatus(): Promise<void> {
  const state = deployed();
  if (state === null) return note('No deployment found.');
  const found = await describe(state);
  const address = saveState(state, found?.status ?? 'NOT_FOUND', found) || 'N/A';
  if (found === null) return note(`Instance '${state.instance_name}' not found in GCP`);
  const place = { Platform: 'gcp', Instance: state.instance_name, Project: state.project, Zone: state.zone };
  for (const [label, value] of Object.entries({ ...place, Status: found.status, 'External IP': address }))
    console.log(`${`${label}:`.padEnd(13)}${value}`);
}

async function stop(): Promise<void> {
  const state = requireDeployed();
  const found = await describe(state);
  if (found === null) return note('The instance does not exist.');
  await onInstance(state, 'stop');
  saveState(state, 'STOPPED', found);
}

/** Asks nothing, ignores failures, and leaves the rules and the uploads. */
async function remove({ keepImages }: { readonly keepImages?: boolean }): Promise<void> {
  const state = deployed();
  if (state === null) return note('No deployment found.');
  await orNull(onInstance(state, 'delete'));
  if (keepImages !== true && state.shared_image) await orNull(compute(state, 'images', 'delete', state.shared_image));
  saveState(state, 'REMOVED', null);
}

function ruleOf(action: string, text: string) {
  const place = deployed() ?? loadApp().gcp_config;
  const [port, protocol] = project.portOf(text).split('/');
  return { place, name: `${place.instance_name}-${action}-${protocol}-${port}`, traffic: `${protocol}:${port}` };
}

/** The rule is always in the network `default`, so it does nothing for an instance of another. */
async function addRule(action: 'allow' | 'deny', port: string, sources: readonly string[]): Promise<void> {
  const { place, name, traffic } = ruleOf(action, port);
  const tag = `fw-${place.instance_name}`;
  await onInstance(place, 'add-tags', `--tags=${tag}`);
  if ((await orNull(compute(place, 'firewall-rules', 'describe', name))) !== null) return note(`${name} exists`);
  const what = [`--action=${action}`, `--rules=${traffic}`, `--priority=${action === 'deny' ? 900 : 1000}`];
  const who = [`--source-ranges=${sources.join(',')}`, `--target-tags=${tag}`];
  await compute(place, 'firewall-rules', 'create', name, ...what, ...who);
}

const program = new Command('dstack-cloud')
  .enablePositionalOptions()
  .option('-v, --verbose')
  .option('-C, --directory <folder>')
  .hook('preSubcommand', (self) => {
    // The real tool stays where it was started, so a relative path of the configuration does not follow -C.
    const own = process.env['DSTACK_CLOUD_CONFIG'];
    if (own) project.useConfig(resolve(project.expanded(own)));
    process.chdir(self.opts<{ directory?: string }>().directory ?? '.');
  });
program.command('prepare').action(() => writeSharedFiles(loadApp()));
program.command('deploy').option('-d, --delete').option('--force-boot-image').action(deploy);
program.command('status').action(showStatus);
program
  .command('logs')
  .option('-n, --lines <count>', '', '100')
  .action(async ({ lines }: { lines: string }) => {
    const output = await onInstance(requireDeployed(), 'get-serial-port-output');
    console.log(output.split('\n').slice(-Number(lines)).join('\n'));
  });
program.command('stop').action(stop);
program.command('start').action(() => onInstance(requireDeployed(), 'start').then(showStatus));
program.command('remove').option('--keep-images').action(remove);

const firewall = program.command('fw');
for (const action of ['allow', 'deny'] as const)
  firewall
    .command(`${action} <port>`)
    .option('-s, --source <range>', '', (range, earlier: string[] = []) => [...earlier, range])
    .action((port: string, { source = ['0.0.0.0/0'] }: { source?: string[] }) => addRule(action, port, source));
firewall.command('remove <port>').action(async (port: string) => {
  for (const { place, name } of [ruleOf('allow', port), ruleOf('deny', port)])
    await orNull(compute(place, 'firewall-rules', 'delete', name));
});

await main(async () => void (await program.parseAsync()));
