import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { opened } from '../../src/cli/dev/responses.ts';
import { CHECKOUT, type Servers } from '../rpc/servers.ts';

export const HOST = '127.0.0.1';
/** Replicas demand a PROXY header from this address, so it cannot be the one from which they call each other. */
export const BALANCER_ADDRESS = '127.0.0.9';

export interface Haproxy {
  readonly pid: number;
  readonly port: number;
  /** A figure of `show info`. */
  readonly info: (name: 'CumReq' | 'Maxconn') => Promise<number>;
}

export function requireHaproxy(): void {
  if (spawnSync('haproxy', ['-v']).error !== undefined) throw new Error('--capacity needs `haproxy` on the PATH');
}

/** The shipped configuration, with other addresses. */
export function startBalancer(servers: Servers, folder: string, replicas: readonly number[]): Promise<Haproxy> {
  const shipped = readFileSync(join(CHECKOUT, 'deploy/kms/balancer/haproxy.cfg'), 'utf8');
  return start(servers, join(folder, 'balancer'), [
    shipped.replaceAll(/^\s*(bind|server) .*/gm, ''),
    `source ${BALANCER_ADDRESS}`,
    ...replicas.map((port, at) => `server kms-${at + 1} ${HOST}:${port}`),
  ]);
}

/** Counts the requests to the policy service, which has no such metric. */
export function startCounter(servers: Servers, folder: string, port: number): Promise<Haproxy> {
  const timeouts = ['connect', 'client', 'server'].map((name) => `timeout ${name} 150s`);
  return start(servers, join(folder, 'counter'), [
    'listen policy',
    'mode http',
    ...timeouts,
    `server policy ${HOST}:${port}`,
  ]);
}

/** @param lines end inside the section that listens */
async function start(servers: Servers, stem: string, lines: readonly string[]): Promise<Haproxy> {
  const [port, path, file] = [await sparePort(), `${stem}.sock`, `${stem}.cfg`];
  writeFileSync(file, ['global', `stats socket '${path}'`, ...lines, `bind ${HOST}:${port}`, ''].join('\n'));
  const haproxy = servers.program('haproxy', ['-db', '-f', file]);
  await opened(haproxy, { host: HOST, port });
  const info: Haproxy['info'] = async (name) => {
    const socket = connect(path);
    socket.write('show info\n');
    return Number(new RegExp(`^${name}: (\\d+)`, 'm').exec(await text(socket))?.[1]);
  };
  return { pid: haproxy.pid, port, info };
}
