// The agents of a machine, from the builds that machines run, on the files of a development system whose KMS runs.
import { spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { agentUp } from '../src/cli/dev/bring-up.ts';
import { type DstackProcess, supervise } from '../src/cli/dev/child.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../src/lib/config/merge.ts';

type Build = 'agent' | 'agent-container';

export interface MachineAgent extends DstackProcess {
  readonly socket: string;
}

/** The agent of an OS image, on the workspace's socket and port. */
export function startImageAgent(workspace: Workspace): Promise<MachineAgent> {
  return start(workspace, 'agent', workspace.paths.agentSocket, {});
}

/** The container's agent, on the workspace's socket and port. That of an OS image makes its evidence, and boots for it. */
export async function startContainer(
  workspace: Workspace,
): Promise<{ container: MachineAgent; ofImage: MachineAgent }> {
  const socket = join(workspace.directory, 'image.sock');
  const keysFile = join(workspace.directory, 'boot-keys.json');
  const ofImage = await start(workspace, 'agent', socket, {
    default: { core: { keys_file: keysFile, provisioning: { source: 'kms', write_keys_file: true } } },
    external: { enabled: false },
  });
  const container = await start(workspace, 'agent-container', workspace.paths.agentSocket, {
    default: {
      core: {
        platform: 'agent',
        agent_socket: socket,
        collateral_file: workspace.paths.collateral,
        keys_file: keysFile,
        provisioning: { source: 'file', write_keys_file: false },
      },
    },
    'internal-v0': { enabled: false },
  });
  return { container, ofImage };
}

async function start(workspace: Workspace, build: Build, socket: string, change: object): Promise<MachineAgent> {
  const { directory, paths } = workspace;
  const folder = join(directory, `build-${build}`);
  if (!existsSync(folder)) await writeBuild(folder, build);
  const place = {
    default: { core: { docker_socket: join(directory, 'no-docker.sock') } },
    internal: { address: `unix:${socket}` },
  };
  const config = `${folder}.json`;
  const settings = [place, change].reduce(mergeDocuments, parse(readFileSync(paths.agentConfig, 'utf8')));
  writeFileSync(config, JSON.stringify(settings), { mode: 0o600 });
  const child = spawn(join(folder, 'bin/dstack-guest-agent'), ['-c', config], {
    cwd: directory,
    env: {},
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  process.once('exit', () => child.kill('SIGKILL'));
  const agent = supervise(build, child);
  await agentUp({ ...workspace, paths: { ...paths, agentSocket: socket } }, agent);
  return { ...agent, socket };
}

async function writeBuild(folder: string, build: Build): Promise<void> {
  // The scripts are not compiled into dist/.
  const script = new URL('../../scripts/installed-folder.mjs', import.meta.url).href;
  const { writeInstalledFolder } = (await import(script)) as {
    writeInstalledFolder: (folder: string, build: Build) => Promise<unknown>;
  };
  await writeInstalledFolder(folder, build);
}
