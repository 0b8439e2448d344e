// The resources of a Google Cloud project that the replicas need. The commands create them, and delete only their own uploads.
import { z } from 'zod';
import { GCP_PORTS } from '../../../shared/fleet-file/cloud-file.ts';
import type { Gcp } from '../../../shared/fleet-file/entries.ts';
import type { Run } from '../../run.ts';
import { askGcloud, gcloud } from './tools.ts';

/** In a network of their own, no rule of the project's, such as default-allow-internal, reaches the replicas. */
export const NETWORK = 'dstack-kms';
export const TAGS = { replica: 'dstack-kms', open: 'dstack-kms-open' } as const;
const EVERYBODY = '0.0.0.0/0';

const lastPart = z.string().transform((url) => url.slice(url.lastIndexOf('/') + 1));
const named = z.array(z.object({ name: z.string() }));
const words = z.array(z.string()).default([]);

const instances = z.array(
  z.object({
    name: z.string(),
    zone: lastPart,
    status: z.string(),
    tags: z.object({ items: words }).prefault({}),
    networkInterfaces: z.array(
      z.object({ network: lastPart, accessConfigs: z.array(z.object({ natIP: z.string().optional() })).default([]) }),
    ),
  }),
);
const rules = z.array(
  z.object({
    name: z.string(),
    network: lastPart,
    disabled: z.boolean().default(false),
    sourceRanges: words,
    targetTags: words,
    allowed: z.array(z.object({ IPProtocol: z.string(), ports: words })).default([]),
  }),
);
const addresses = z.array(z.object({ name: z.string(), address: z.string() }));

export interface Place {
  readonly name: string;
  readonly zone?: string | undefined;
}

export type Instance = z.infer<typeof instances>[number];
type Rule = z.infer<typeof rules>[number];

export const regionOf = (zone: string): string => zone.slice(0, zone.lastIndexOf('-'));
export const bucketOf = ({ project }: Gcp): string => `${project}-dstack`;

/** It has none while it is stopped, unless its address is static. */
export const addressOf = (instance: Instance | undefined): string | undefined =>
  instance?.networkInterfaces[0]?.accessConfigs[0]?.natIP;

export async function askProjectNumber(project: string): Promise<string> {
  const answer = z.object({ projectNumber: z.string().regex(/^\d+$/) });
  return (await askGcloud(answer, ['projects', 'describe', project])).projectNumber;
}

/** It only lists resources, since the failure of a `describe` does not tell a missing one from a missing login. */
export class Project {
  readonly #gcp: Gcp;
  readonly #say: Run['say'];
  readonly #lists = new Map<string, Promise<unknown>>();

  constructor(gcp: Gcp, say: Run['say']) {
    this.#gcp = gcp;
    this.#say = say;
  }

  /** As a person types it. */
  command(...args: readonly string[]): string {
    return `gcloud ${args.join(' ')} --project=${this.#gcp.project}`;
  }

  async change(...args: readonly string[]): Promise<void> {
    this.#say(`Running ${this.command(...args)}`);
    await gcloud([...args, `--project=${this.#gcp.project}`]).finally(() => this.forget());
  }

  /** Call it after any change. */
  forget(): void {
    this.#lists.clear();
  }

  /** It asks only the machine's zone, so that an outage elsewhere stops nothing. Without one, it asks all. */
  async instance({ name, zone }: Place): Promise<Instance | undefined> {
    const scope = zone === undefined ? [] : [`--zones=${zone}`];
    return (await this.#list(instances, 'compute', 'instances', ...scope)).find((one) => one.name === name);
  }

  /** The name under which its address is static, if it is. */
  async reservationOf(instance: Instance): Promise<string | undefined> {
    const all = await this.#list(addresses, 'compute', 'addresses', `--regions=${regionOf(instance.zone)}`);
    return all.find(({ address }) => address === addressOf(instance))?.name;
  }

  /**
   * Removes the archives from which `dstack-cloud` has made the shared disks of these machines. They have the providers'
   * API keys, and the default service account lets every machine of the project read the bucket.
   */
  async removeUploads(machines: readonly Place[]): Promise<void> {
    const bucket = `gs://${bucketOf(this.#gcp)}`;
    for (const { name: object } of await this.#list(named, 'storage', 'objects', `${bucket}/*-shared.tar.gz`))
      if (machines.some(({ name }) => object === `${name}-shared.tar.gz`))
        await this.change('storage', 'rm', `${bucket}/${object}`);
  }

  /** True if any rule lets everybody reach its main port. */
  async isOpen({ tags, networkInterfaces: [first] }: Instance): Promise<boolean> {
    const applies = ({ network, disabled, targetTags }: Rule): boolean =>
      !disabled &&
      network === first?.network &&
      (targetTags.length === 0 || targetTags.some((tag) => tags.items.includes(tag)));
    const all = await this.#list(rules, 'compute', 'firewall-rules');
    return all.some((rule) => applies(rule) && rule.sourceRanges.includes(EVERYBODY) && hasMainPort(rule));
  }

  /** Creates what is missing, and makes the firewall admit exactly `allow_from`. */
  async prepare(region: string): Promise<void> {
    const [buckets, networks] = await Promise.all([
      this.#list(named, 'storage', 'buckets'),
      this.#list(named, 'compute', 'networks'),
    ]);
    const bucket = bucketOf(this.#gcp);
    const privately = ['--uniform-bucket-level-access', '--public-access-prevention'];
    if (!buckets.some(({ name }) => name === bucket))
      await this.change('storage', 'buckets', 'create', `gs://${bucket}`, `--location=${region}`, ...privately);
    if (!networks.some(({ name }) => name === NETWORK))
      await this.change('compute', 'networks', 'create', NETWORK, '--subnet-mode=auto');
    await this.#admit(TAGS.replica, Object.values(GCP_PORTS), this.#gcp.allowFrom);
    await this.#admit(TAGS.open, [GCP_PORTS.main], [EVERYBODY]);
  }

  /** A rule has the name of its tag. It is updated in one call, so that no port closes meanwhile. */
  async #admit(tag: string, ports: readonly number[], sources: readonly string[]): Promise<void> {
    const rule = (await this.#list(rules, 'compute', 'firewall-rules')).find(({ name }) => name === tag);
    const ranges = `--source-ranges=${sources.join()}`;
    const allow = `--allow=${ports.map((port) => `tcp:${port}`).join()}`;
    if (rule === undefined)
      await this.change(
        'compute',
        'firewall-rules',
        'create',
        tag,
        `--network=${NETWORK}`,
        allow,
        ranges,
        `--target-tags=${tag}`,
      );
    else if (new Set(rule.sourceRanges).symmetricDifference(new Set(sources)).size > 0)
      await this.change('compute', 'firewall-rules', 'update', tag, ranges);
  }

  #list<T>(schema: z.ZodType<T>, group: string, kind: string, ...scope: readonly string[]): Promise<T> {
    const args = [group, kind, 'list', ...scope, `--project=${this.#gcp.project}`];
    const list = this.#lists.get(args.join(' ')) ?? askGcloud(schema, args);
    this.#lists.set(args.join(' '), list);
    return list as Promise<T>;
  }
}

function hasMainPort({ allowed }: Rule): boolean {
  const covers = (range: string): boolean => {
    const [first = 0, last = first] = range.split('-').map(Number);
    return first <= GCP_PORTS.main && GCP_PORTS.main <= last;
  };
  return allowed.some(
    ({ IPProtocol, ports }) => ['tcp', 'all'].includes(IPProtocol) && (ports.length === 0 || ports.some(covers)),
  );
}
