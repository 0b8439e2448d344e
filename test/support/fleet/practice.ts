import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { practiceFile, type PracticeReplica, replicaTable } from '../../../src/cli/dev/practice-file.ts';
import { PracticeHost } from '../../../src/cli/dev/practice-host.ts';
import { createWorkspace, type Workspace } from '../../../src/cli/dev/workspace.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { readMachines } from '../../../src/cli/fleet/folder/machines.ts';

export interface Practice {
  readonly directory: string;
  readonly fleetFile: string;
  /** Or the URL of the database. */
  readonly policyFile: string;
  /** The simulated hardware, for guests. */
  readonly workspace: Workspace;
  /** Puts a policy service with another file or database at the same address. */
  servePolicy(place: string): Promise<void>;
  /** A name keeps its ports. The first replica's address is the issuer of tokens. */
  addReplicas(...names: string[]): void;
  removeReplicas(...names: string[]): void;
  /** Boots described machines, or boots them again. Resolves when they listen. */
  deploy(...names: string[]): Promise<void>;
  stop(name: string): Promise<void>;
  /** Stops the machine, and empties its disk. */
  wipe(name: string): Promise<void>;
  log(name: string): string;
  close(): Promise<void>;
}

/**
 * The host of `dstack dev --replicas`, with an empty policy and no replicas. The holders' keys are in `holders/`.
 * @param policy by default a file from before revisions, which tests may edit by hand and put back
 */
export async function startPractice(
  policy: 'existing file' | 'new file' | { url: string } = 'existing file',
): Promise<Practice> {
  const directory = mkdtempSync(join(tmpdir(), 'fleet-'));
  const ports: number[] = [];
  while (ports.length < 24) ports.push(await sparePort());
  const workspace = createWorkspace(directory, { kms: Number(ports[0]), agent: await sparePort() }, Date.now() / 1000);
  const fleetFile = join(directory, 'fleet.toml');
  const policyFile = typeof policy === 'string' ? workspace.paths.policy : policy.url;
  // The commands give an empty policy a revision.
  writeFileSync(workspace.paths.policy, policy === 'existing file' ? '{ "kms": {}, "chainId": 1 }\n' : '{}\n');
  let service = await startPolicyService({ policy: policyFile, host: '127.0.0.1', port: await sparePort() });
  const head = await practiceFile(directory, service.url, `https://localhost:${ports[0]}`);
  writeFileSync(fleetFile, typeof policy === 'string' ? head : head.replace('"policy.json"', `"${policy.url}"`));
  const host = new PracticeHost(directory);
  const replicas = new Map<string, PracticeReplica>();
  const tableOf = (name: string): string => {
    const replica = replicas.get(name) ?? { name, port: Number(ports.shift()), adminPort: Number(ports.shift()) };
    replicas.set(name, replica);
    return replicaTable(replica);
  };
  const boot = async (name: string): Promise<void> => {
    const machine = readMachines({ directory }).find((one) => one.name === name);
    if (machine === undefined) throw new Error(`${name} is not described`);
    await host.boot(machine).catch((cause: unknown) => {
      throw new Error(readFileSync(host.logOf(name), { encoding: 'utf8', flag: 'a+' }), { cause });
    });
  };
  return {
    directory,
    fleetFile,
    policyFile,
    workspace,
    async servePolicy(place) {
      await service.stop();
      service = await startPolicyService({ policy: place, host: '127.0.0.1', port: Number(new URL(service.url).port) });
    },
    addReplicas: (...names) => appendFileSync(fleetFile, names.map(tableOf).join('')),
    removeReplicas(...names) {
      for (const name of names) writeFileSync(fleetFile, readFileSync(fleetFile, 'utf8').replace(tableOf(name), ''));
    },
    deploy: async (...names) => void (await Promise.all(names.map(boot))),
    stop: (name) => host.stop(name),
    async wipe(name) {
      await host.stop(name, 0);
      rmSync(host.disksOf(name), { recursive: true, force: true });
    },
    log: (name) => readFileSync(host.logOf(name), 'utf8'),
    async close() {
      await host.close(0);
      await service.stop();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
