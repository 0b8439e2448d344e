// A network whose only way out is a real proxy program, all on loopback.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { createServer } from 'node:tls';
import { onTestFinished, type TestContext, vi } from 'vitest';
import { temporaryFolder } from './images/small-image.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { requireProgram } from './require-program.ts';

export const PROXY_PASSWORD = 'hunter2';
/** The address from which the proxy connects. */
const PROXY_SOURCE = '127.0.0.2';

/**
 * Starts tinyproxy, and names it and a private CA in the environment of the test's child processes.
 * @returns puts an http:// server behind TLS, for the proxy alone and only with SNI; resolves to its https:// URL
 */
export async function behindProxy(context: TestContext): Promise<(url: string) => Promise<string>> {
  for (const program of ['openssl', 'tinyproxy'] as const) requireProgram(context, program);
  const [cwd, port] = [temporaryFolder(), await sparePort()];
  writeFileSync(
    join(cwd, 'conf'),
    `Port ${port}\nListen 127.0.0.1\nBind ${PROXY_SOURCE}\nMaxClients 20\nBasicAuth kms ${PROXY_PASSWORD}\n`,
  );
  const proxy = spawn('tinyproxy', ['-d', '-c', 'conf'], { cwd, stdio: 'ignore' });
  onTestFinished(() => void proxy.kill('SIGKILL'));
  await vi.waitFor(async () => {
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    socket.destroy();
  }, 10_000);
  const request = 'req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=localhost';
  execFileSync('openssl', request.split(' '), { cwd, stdio: 'ignore' });
  vi.stubEnv('NODE_EXTRA_CA_CERTS', join(cwd, 'cert'));
  vi.stubEnv('HTTPS_PROXY', `http://kms:${PROXY_PASSWORD}@127.0.0.1:${port}`);
  for (const name of ['https_proxy', 'no_proxy', 'NO_PROXY']) vi.stubEnv(name, '');
  return async (url) => {
    const server = createServer(
      { key: readFileSync(join(cwd, 'key')), cert: readFileSync(join(cwd, 'cert')) },
      (socket) => {
        if (socket.remoteAddress !== PROXY_SOURCE || socket.servername !== 'localhost') socket.destroy();
        else pipeline(socket, connect(Number(new URL(url).port), '127.0.0.1'), socket, () => undefined);
      },
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    return `https://localhost:${(server.address() as AddressInfo).port}`;
  };
}
