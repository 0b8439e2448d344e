// The commands of `gcloud` that the fleet, upstream's `dstack-cloud` and the guides' readers use.
import { matchesGlob } from 'node:path';
import { DEVELOPMENT_GCP_PROJECT } from '../../../../../src/simulator/tpm/tpm-pki.ts';
import type { Machine } from '../../machine.ts';
import { ANYWHERE, DEFAULT_NETWORK } from '../firewall.ts';
import type { Google } from '../google.ts';
import { notFound, PROJECT_ID } from '../resources.ts';
import { filesOnDisk, parseUrl } from '../storage.ts';
import { type Command, type Flags, PartialList } from './command-line.ts';
import { addressShape, bucketShape, imageShape, instanceShape, networkShape, ruleShape } from './shapes.ts';

const command = (usage: string, run: Command['run']): Command => ({ usage, run });

/** @param isPartial true for a list that succeeds after most errors */
function listing(google: Google, usage: string, entries: (flags: Flags) => object[], isPartial = false): Command {
  return command(usage, (_, flags) => {
    const { listError } = google;
    if (listError === 'SERVICE_DISABLED') throw new Error('PERMISSION_DENIED: the Compute Engine API is disabled');
    if (listError !== null) throw isPartial ? new PartialList(listError, []) : new Error(listError);
    return entries(flags);
  });
}

function listInstances(google: Google, flags: Flags): object[] {
  const isAsked = (zone: string): boolean => flags.list('zones')?.includes(zone) ?? true;
  const found = google.instances
    .all()
    .filter(({ placement: { zone } }) => isAsked(zone) && !google.unreachableZones.has(zone))
    .map(({ name }) => instanceShape(google, name));
  const unreachable = [...google.unreachableZones].find(isAsked);
  if (unreachable !== undefined) throw new PartialList(`the zone ${unreachable} is unreachable`, found);
  return found;
}

export const gcloudCommands = (google: Google, laptop: Machine): readonly Command[] => [
  command('projects describe <id>', (id) => {
    const projectNumber = String(DEVELOPMENT_GCP_PROJECT);
    if (id !== PROJECT_ID && id !== projectNumber) throw notFound('project', id);
    return { projectId: PROJECT_ID, name: PROJECT_ID, projectNumber, lifecycleState: 'ACTIVE' };
  }),
  ...storageCommands(google),
  ...networkCommands(google),
  ...addressCommands(google),
  ...instanceCommands(google, laptop),
];

const storageCommands = ({ storage }: Google): Command[] => [
  command('storage buckets list', () => storage.buckets.all().map(bucketShape)),
  command(
    'storage buckets create <url> --location= --uniform-bucket-level-access --public-access-prevention',
    (url, flags) => {
      const { bucket, object } = parseUrl(url);
      if (object !== '') throw new Error(`${url} is no URL of a bucket`);
      storage.createBucket(bucket, flags.optional('location') ?? 'us');
    },
  ),
  command('storage objects list <url>', (url) => {
    const { bucket, object } = parseUrl(url);
    const names = [...storage.buckets.get(bucket).objects.keys()].filter((name) => matchesGlob(name, object || '*'));
    return names.map((name) => ({ bucket, name }));
  }),
  command('storage rm <url>', (url) => storage.remove(url)),
  command('compute images list --no-standard-images', () => storage.images.all().map(imageShape)),
  command('compute images describe <name>', (name) => imageShape(storage.images.get(name))),
  command('compute images create <name> --source-uri= --guest-os-features=', (name, flags) => [
    imageShape(storage.createImage(name, flags.required('source-uri'), flags.list('guest-os-features') ?? [])),
  ]),
  command('compute images delete <name>', (name) => storage.images.delete(name)),
];

function trafficOf(flags: Flags): { readonly action: 'allow' | 'deny'; readonly ports: readonly string[] } {
  const [allowed, action] = [flags.list('allow'), flags.optional('action')?.toLowerCase()];
  if (allowed !== undefined && action === undefined) return { action: 'allow', ports: allowed };
  if (allowed !== undefined || (action !== 'allow' && action !== 'deny'))
    throw new Error('give either --allow, or --action with ALLOW or DENY');
  return { action, ports: flags.required('rules').split(',') };
}

const networkCommands = (google: Google): Command[] => [
  listing(google, 'compute networks list', () => google.networks.all().map(networkShape)),
  command('compute networks create <name> --subnet-mode=', (name, flags) => {
    if ((flags.optional('subnet-mode') ?? 'auto') !== 'auto') throw new Error('this stand-in has only the mode auto');
    return [networkShape(google.networks.add(name, name))];
  }),
  listing(google, 'compute firewall-rules list', () => google.rules.all().map(ruleShape)),
  command('compute firewall-rules describe <name>', (name) => ruleShape(google.rules.get(name))),
  command(
    `compute firewall-rules create <name> --network= --allow= --action= --rules= --priority= --source-ranges=
      --target-tags= --description=`,
    async (name, flags) => {
      await google.createRule({
        name,
        network: flags.optional('network') ?? DEFAULT_NETWORK,
        ...trafficOf(flags),
        priority: Number(flags.optional('priority') ?? 1000),
        sources: flags.list('source-ranges') ?? [ANYWHERE],
        targetTags: flags.list('target-tags') ?? [],
      });
      return [ruleShape(google.rules.get(name))];
    },
  ),
  command('compute firewall-rules update <name> --source-ranges=', async (name, flags) => {
    await google.updateRule(name, { sources: flags.required('source-ranges').split(',') });
    return [ruleShape(google.rules.get(name))];
  }),
  command('compute firewall-rules delete <name>', (name) => google.deleteRule(name)),
];

const addressCommands = (google: Google): Command[] => [
  listing(
    google,
    'compute addresses list --regions=',
    (flags) =>
      google.addresses
        .all()
        .filter(({ region }) => flags.list('regions')?.includes(region) ?? true)
        .map((address) => addressShape(google, address)),
    true,
  ),
  command('compute addresses create <name> --addresses= --region=', (name, flags) => {
    const wanted = { name, address: flags.required('addresses'), region: flags.required('region') };
    return [addressShape(google, google.reserve(wanted))];
  }),
  command('compute addresses delete <name> --region=', (name, flags) => {
    if (google.addresses.get(name).region !== flags.required('region')) throw notFound('address', name);
    google.release(name);
  }),
];

/** Like the real one, it succeeds whatever becomes of the boot. Unlike that, it waits for the boot's end. */
async function createInstance(google: Google, laptop: Machine, name: string, flags: Flags): Promise<object[]> {
  const { images } = google.storage;
  const boot = images.get(flags.required('image'));
  if (flags.optional('confidential-compute-type') !== 'TDX' || !boot.features.includes('TDX_CAPABLE'))
    throw new Error('this stand-in boots only TDX machines, from images that are TDX_CAPABLE');
  const disks = flags.repeated('create-disk').map((disk) => images.get(/(?:^|,)image=([^,]*)/.exec(disk)?.[1] ?? ''));
  const shared = disks.find((image) => image.name.endsWith('-shared'));
  if (shared === undefined) throw new Error('this stand-in boots only machines with a shared disk');
  await google.create({
    name,
    bootDisk: String(boot.disk),
    sharedDisk: await filesOnDisk(shared.disk, laptop),
    zone: flags.required('zone'),
    network: flags.optional('network') ?? DEFAULT_NETWORK,
    tags: [...new Set(flags.list('tags'))].sort(),
  });
  return [instanceShape(google, name)];
}

function instanceCommands(google: Google, laptop: Machine): Command[] {
  const inZone = (verb: string, run: Command['run'], more = ''): Command =>
    command(`compute instances ${verb} <name> --zone= ${more}`, (name, flags) => {
      if (flags.required('zone') !== google.instance(name).placement.zone) throw notFound('instance', name);
      return run(name, flags);
    });
  const changing = (verb: string, change: (name: string, flags: Flags) => Promise<unknown>, more = ''): Command =>
    inZone(verb, (name, flags) => change(name, flags).then(() => [instanceShape(google, name)]), more);
  const tagging = (how: 'add' | 'remove'): Command =>
    changing(
      `${how}-tags`,
      (name, flags) => google.changeTags(name, how, flags.required('tags').split(',')),
      '--tags=',
    );
  return [
    listing(google, 'compute instances list --zones=', (flags) => listInstances(google, flags), true),
    command(
      `compute instances create <name> --zone= --machine-type= --confidential-compute-type= --image= --boot-disk-size=
        --create-disk= --maintenance-policy= --network= --tags= --labels= --service-account= --scopes=
        --provisioning-model= --instance-termination-action=`,
      (name, flags) => createInstance(google, laptop, name, flags),
    ),
    inZone('describe', (name) => instanceShape(google, name)),
    inZone('get-serial-port-output', (name) => google.instance(name).console()),
    inZone('delete', (name) => google.delete(name)),
    changing('start', (name) => google.start(name)),
    changing('stop', (name) => google.stop(name)),
    tagging('add'),
    tagging('remove'),
  ];
}
