// A fleet of one simulated replica, which `dstack fleet apply` has set up.
import { globSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sparePort } from '../src/cli/dev/free-port.ts';
import { practiceFile, replicaTable } from '../src/cli/dev/practice-file.ts';
import { PracticeHost } from '../src/cli/dev/practice-host.ts';
import { createWorkspace } from '../src/cli/dev/workspace.ts';
import { type Machine, readMachines } from '../src/cli/fleet/folder/machines.ts';
import { startPolicyService } from '../src/policy-service/policy-service.ts';
import { costOfNode } from './users/command.ts';

/** The exit status of `apply` while the operator has yet to start a machine. */
const MUST_ACT = 4;

export interface OneReplica {
  readonly host: PracticeHost;
  readonly machine: Machine;
  /** The key directory on its disk. */
  readonly keys: string;
}

/**
 * Sets the fleet up in `directory`, and runs `work`, which finds the replica stopped.
 * @param dstack the script of the command
 */
export async function withOneReplica<T>(
  directory: string,
  dstack: string,
  work: (replica: OneReplica) => Promise<T>,
): Promise<T> {
  const replica = { name: 'a', port: await sparePort(), adminPort: await sparePort() };
  const { paths } = createWorkspace(directory, { kms: replica.port, agent: await sparePort() }, Date.now() / 1000);
  writeFileSync(paths.policy, '{}\n');
  const policy = await startPolicyService({ policy: paths.policy, host: '127.0.0.1', port: 0 });
  const host = new PracticeHost(directory);
  try {
    const settings = await practiceFile(directory, policy.url, `https://localhost:${replica.port}`);
    writeFileSync(join(directory, 'fleet.toml'), settings + replicaTable(replica));
    await costOfNode([dstack, 'fleet', 'apply'], directory, { status: MUST_ACT });
    const [machine] = readMachines({ directory });
    if (machine === undefined) throw new Error('no machine was described');
    await host.boot(machine);
    await costOfNode([dstack, 'fleet', 'apply'], directory);
    await host.stop(machine.name);
    const [keys = ''] = globSync(join(host.disksOf(machine.name), '*/keys'));
    return await work({ host, machine, keys });
  } finally {
    await host.close(0);
    await policy.stop();
  }
}
