// Replicas that all name each other, their policy service and their balancer, run as from the npm package.
import { closeSync, cpSync, globSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { bringUp } from '../../src/cli/dev/bring-up.ts';
import type { DstackProcess } from '../../src/cli/dev/child.ts';
import { replaceFile } from '../../src/cli/shared/development/folder.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { tlsClient } from '../../src/cli/dev/http.ts';
import { answered, ok, opened } from '../../src/cli/dev/responses.ts';
import type { Application, Workspace } from '../../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../../src/lib/config/merge.ts';
import type { Pair } from '../fleet.ts';
import { installedPackage } from '../installed-package.ts';
import { temporaryCa } from '../kms-storm.ts';
import { startPccs } from '../pccs.ts';
import { CHECKOUT, Servers } from '../rpc/servers.ts';
import { BALANCER_ADDRESS, type Haproxy, HOST, startBalancer, startCounter } from './haproxy.ts';

/** What all deployments share, so that the same machines can call each. */
export interface Site {
  readonly workspace: Workspace;
  readonly installed: string;
  readonly pccsUrl: string;
  /** The path of the root CA. */
  readonly kmsCa: string;
  readonly tempCa: Pair;
  readonly root: { readonly caPubkey: string; readonly k256Pubkey: string };
  readonly applications: readonly Application[];
}

export interface Deployment {
  readonly replicas: readonly Replica[];
  readonly policyPid: number;
  readonly balancer: Haproxy;
  readonly policyRequests: () => Promise<number>;
  /** Gives these applications epoch 1, and all others epoch 0. */
  readonly writePolicy: (raised: readonly Application[]) => void;
  readonly stop: () => void;
}

const urlOf = (port: number): string => `https://localhost:${port}`;

export async function prepareSite(workspace: Workspace, applications: readonly Application[]): Promise<Site> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false }).finally(() => closeSync(log));
  const { kmsUrl, kmsCa, kmsRoot } = running.system;
  const client = tlsClient(kmsUrl, kmsCa, null);
  const meta = ok(await client.post('/prpc/GetMeta?json', {}).finally(() => client.close())).json();
  return {
    workspace,
    applications,
    kmsCa,
    root: { caPubkey: kmsRoot, k256Pubkey: String(meta['k256_pubkey']) },
    tempCa: await temporaryCa(running).finally(() => running.stop()),
    installed: await installedPackage(CHECKOUT, workspace.directory),
    pccsUrl: (await startPccs(workspace.seed)).url,
  };
}

/** The first replica has the site's root keys, and the others join it. */
export async function deploy(site: Site, size: number): Promise<Deployment> {
  const { directory, paths } = site.workspace;
  const folder = mkdtempSync(join(directory, 'd-'));
  const [servers, file, policyPort] = [new Servers(folder), join(folder, 'policy.json'), await sparePort()];
  const writePolicy: Deployment['writePolicy'] = (raised) =>
    replaceFile(file, policyText(site, new Set(raised)), 0o644);
  writePolicy([]);
  const policy = servers.dstack(site.installed, [
    'policy',
    'serve',
    '--policy',
    file,
    '--listen',
    `${HOST}:${policyPort}`,
  ]);
  await opened(policy, { host: HOST, port: policyPort });
  const counter = await startCounter(servers, folder, policyPort);

  const ports = await Promise.all(Array.from({ length: size }, sparePort));
  const replicas: Replica[] = [];
  for (const port of ports) {
    const home = mkdtempSync(join(folder, 'kms-'));
    const [keys, config] = [join(home, 'keys'), join(home, 'kms.toml')];
    if (replicas.length === 0) cpSync(paths.keys, keys, { recursive: true });
    writeFileSync(config, settingsText(site, { keys, port, ports, policyPort: counter.port }));
    const replica = new Replica(port, keys, site.kmsCa, () => servers.dstack(site.installed, ['kms', '-c', config]));
    await replica.ready();
    replicas.push(replica);
  }
  // HAProxy counts each reading as a request too.
  let readings = 0;
  return {
    replicas,
    policyPid: policy.pid,
    balancer: await startBalancer(servers, folder, ports),
    policyRequests: async () => (await counter.info('CumReq')) - ++readings,
    writePolicy,
    stop: () => servers.stop(),
  };
}

function policyText({ workspace, applications, root }: Site, raised: ReadonlySet<Application>): string {
  const entries = applications.map((app) => [
    app.appId,
    { composeHashes: [app.composeHash], allowAnyDevice: true, currentAppEpoch: raised.has(app) ? 1 : 0 },
  ]);
  const development = JSON.parse(readFileSync(workspace.paths.policy, 'utf8')) as object;
  return JSON.stringify({ ...development, rootEpochs: [root], currentRootEpoch: 0, apps: Object.fromEntries(entries) });
}

interface Place {
  readonly keys: string;
  readonly port: number;
  /** Of all replicas. */
  readonly ports: readonly number[];
  readonly policyPort: number;
}

function settingsText({ workspace, root, pccsUrl }: Site, { keys, port, ports, policyPort }: Place): string {
  const development = parse(readFileSync(workspace.paths.kmsConfig, 'utf8').replace(/^collateral_file = .*/m, ''));
  const peers = ports.filter((other) => other !== port).map(urlOf);
  const joining = { join: peers.slice(0, 1), onboard: { port, auto_bootstrap_domain: 'localhost' } };
  return stringify(
    mergeDocuments(development, {
      rpc: { port, proxy_protocol: true, trusted_proxies: [BALANCER_ADDRESS] },
      core: {
        ...(port === ports[0] ? { onboard: { port } } : joining),
        cert_dir: keys,
        handover: 'insecure-always',
        expected_root: root.k256Pubkey,
        audit: { peers },
        auth_api: { type: 'webhook', webhook: { url: `http://${HOST}:${policyPort}` } },
        attestation: { urls: { pccs: pccsUrl, amd_kds: pccsUrl } },
      },
    }),
  );
}

export class Replica {
  readonly port: number;
  readonly #keys: string;
  readonly #ca: string;
  readonly #start: () => DstackProcess;
  #process: DstackProcess;

  constructor(port: number, keys: string, ca: string, start: () => DstackProcess) {
    this.port = port;
    this.#keys = keys;
    this.#ca = ca;
    this.#start = start;
    this.#process = start();
  }

  get pid(): number {
    return this.#process.pid;
  }

  /** Files of the log are allocated ahead, so their sizes say nothing. */
  logBytes(): number {
    const files = globSync('**/*.jsonl', { cwd: this.#keys });
    return files.reduce((sum, file) => sum + readFileSync(join(this.#keys, file)).lastIndexOf('}') + 1, 0);
  }

  /** The number of releases that it has refused for this reason since its start. */
  async refusals(reason: string): Promise<number> {
    const client = tlsClient(urlOf(this.port), this.#ca, null);
    const { text } = ok(await client.get('/metrics').finally(() => client.close()));
    const samples = text.matchAll(new RegExp(`^dstack_kms_refusals_total\\{.*reason="${reason}".* (\\d+)$`, 'gm'));
    return [...samples].reduce((sum, [, value]) => sum + Number(value), 0);
  }

  async ready(): Promise<void> {
    await opened(this.#process, { host: HOST, port: this.port });
    const client = tlsClient(urlOf(this.port), this.#ca, null);
    await answered(this.#process, () => client.get('/ready')).finally(() => client.close());
  }

  stop(): Promise<void> {
    return this.#process.stop();
  }

  /** Resolves when the port is open: an agent without a balancer does not wait for `/ready`. */
  startAgain(): Promise<void> {
    this.#process = this.#start();
    return opened(this.#process, { host: HOST, port: this.port });
  }
}
