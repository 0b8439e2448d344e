// The practice fleet, run as from the npm package and with a PCCS in place of its collateral file.
import { closeSync, globSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { bringUpFleet } from '../../src/cli/dev/bring-up-fleet.ts';
import type { System } from '../../src/cli/dev/bring-up.ts';
import type { DstackProcess } from '../../src/cli/dev/child.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { opened } from '../../src/cli/dev/responses.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { portOf } from '../../src/cli/shared/fleet-file/fleet-schema.ts';
import { mergeDocuments, valueAt } from '../../src/lib/config/merge.ts';
import { installedPackage } from '../installed-package.ts';
import { type Pccs, startPccs } from '../pccs.ts';
import { CHECKOUT, type Server, type Servers } from '../rpc/servers.ts';

const HOST = '127.0.0.1';

export interface SoakedServices {
  readonly system: System;
  readonly replicas: readonly { readonly name: string; readonly url: string; readonly pid: number }[];
  /** Each asks its own replica first. */
  readonly agents: readonly (Server & { readonly publicPort: number })[];
  readonly pccs: Pccs;
  /** The policy service either hangs or is killed until `outage` resolves. */
  readonly withoutPolicy: (how: 'hanging' | 'killed', outage: Promise<void>) => Promise<void>;
}

export async function startServices(workspace: Workspace, servers: Servers): Promise<SoakedServices> {
  const { directory, paths } = workspace;
  const log = openSync(join(directory, 'log'), 'w');
  const { system, stop } = await bringUpFleet(workspace, () => undefined, log, {
    replicas: 3,
    kmsPort: 0,
    withAgent: false,
  });
  await stop();
  closeSync(log);
  const [installed, pccs] = [await installedPackage(CHECKOUT, directory), await startPccs(workspace.seed)];
  const start = async (port: number, ...args: string[]): Promise<DstackProcess> => {
    const service = servers.dstack(installed, args);
    await opened(service, { host: HOST, port });
    return service;
  };
  const fleet = readFleetFile(join(directory, 'fleet.toml'));
  const port = portOf(String(valueAt(fleet.settings, 'core.auth_api.webhook.url')));
  const startPolicy = (): Promise<DstackProcess> =>
    start(port, 'policy', 'serve', '--policy', paths.policy, '--listen', `${HOST}:${port}`);
  let policy = await startPolicy();

  const replicas = await Promise.all(
    fleet.replicas.map(async ({ name, url }) => {
      const [config = ''] = globSync(join(directory, 'disks', name, '*/kms.toml'));
      const online = { core: { attestation: { collateral_refresh: 60, urls: { pccs: pccs.url } } } };
      const settings = parse(readFileSync(config, 'utf8').replace(/^collateral_file = .*/m, ''));
      writeFileSync(config, stringify(mergeDocuments(settings, online)));
      return { name, url, pid: (await start(portOf(url), 'kms', '--config', config)).pid };
    }),
  );
  const urls = replicas.map(({ url }) => url);
  const agents = await Promise.all(
    urls.map(async (_, at) => {
      const publicPort = await sparePort();
      const files = agentFiles(workspace, at, [...urls.slice(at), ...urls.slice(0, at)], publicPort);
      return { ...(await servers.agentOf(files, installed)), publicPort };
    }),
  );
  const withoutPolicy: SoakedServices['withoutPolicy'] = async (how, outage) => {
    process.kill(policy.pid, how === 'hanging' ? 'SIGSTOP' : 'SIGKILL');
    await outage;
    if (how === 'hanging') process.kill(policy.pid, 'SIGCONT');
    else policy = await startPolicy();
  };
  return { system, replicas, agents, pccs, withoutPolicy };
}

function agentFiles(workspace: Workspace, at: number, urls: readonly string[], port: number): Workspace {
  const own = (name: string): string => join(workspace.directory, 'agent', `${at}-${name}`);
  const settings = parse(readFileSync(workspace.paths.agentConfig, 'utf8'));
  writeFileSync(own('sys-config.json'), JSON.stringify({ kms_urls: urls, vm_config: workspace.vmConfig }));
  const changes = {
    default: { core: { keys_file: own('keys.json'), sys_config_file: own('sys-config.json') } },
    internal: { address: `unix:${own('dstack.sock')}` },
    'internal-v0': { address: `unix:${own('tappd.sock')}` },
    external: { port },
  };
  writeFileSync(own('dstack.toml'), stringify(mergeDocuments(settings, changes)));
  return {
    ...workspace,
    paths: { ...workspace.paths, agentConfig: own('dstack.toml'), agentSocket: own('dstack.sock') },
  };
}
