// The servers of `/attestation`, each in front of a running agent.
import { execFileSync, spawn } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { supervise } from '../../src/cli/dev/child.ts';
import { freePort } from '../../src/cli/dev/free-port.ts';
import { opened } from '../../src/cli/dev/responses.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';

const UVICORN = 'uvicorn==0.59.1';
const at = (path: string): string => fileURLToPath(new URL(path, import.meta.url));
const ROOT = at('../../../');

export interface Site {
  readonly port: number;
  readonly tls: boolean;
  stop(): Promise<void>;
}

const ownPort = async ({ agentPort }: Workspace): Promise<Site> => ({
  port: agentPort,
  tls: true,
  stop: async () => undefined,
});

export const SERVERS: Readonly<Record<string, (workspace: Workspace) => Promise<Site>>> = {
  agent: ownPort,

  container: ownPort,

  typescript: (workspace) => startApplication(workspace, process.execPath, at('node-application.js')),

  async python(workspace) {
    const venv = join(workspace.directory, 'venv');
    execFileSync('python3', ['-m', 'venv', venv], { stdio: 'inherit' });
    const install = ['install', '--quiet', '--disable-pip-version-check', UVICORN, join(ROOT, 'sdk/python')];
    execFileSync(join(venv, 'bin/pip'), install, { stdio: 'inherit' });
    return startApplication(workspace, join(venv, 'bin/python'), join(ROOT, 'bench/site/python_application.py'));
  },
};

async function startApplication({ paths }: Workspace, program: string, script: string): Promise<Site> {
  const port = await freePort(0);
  const child = spawn(program, [script, paths.agentSocket, String(port)], { stdio: ['ignore', 'inherit', 'inherit'] });
  process.once('exit', () => child.kill('SIGKILL'));
  const application = supervise('the application', child);
  await opened(application, { host: '127.0.0.1', port });
  return { port, tls: false, stop: () => application.stop() };
}
