// `npm run bench -- --dead-address`: how long a key takes when the first of a policy service's two addresses is dead.
import { once } from 'node:events';
import { closeSync, cpSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parse } from 'smol-toml';
import { bringUp, type System } from '../src/cli/dev/bring-up.ts';
import { sparePort } from '../src/cli/dev/free-port.ts';
import { opened } from '../src/cli/dev/responses.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { mergeDocuments } from '../src/lib/config/merge.ts';
import { median } from './median.ts';
import { startRelay } from './policy-relay.ts';
import { print } from './rpc/comparisons.ts';
import { appContext } from './rpc/loads.ts';
import { CHECKOUT, Servers } from './rpc/servers.ts';

const NAME = 'policy.test';
/** glibc puts the address first that is most like 127.0.0.1, so `LIVE` comes last beside either of the others. */
const [DEAD, OTHER_LIVE, LIVE] = ['127.0.0.2', '127.0.0.3', '127.0.0.128'];
const MAX_RATIO = 1.5;
/** Milliseconds between keys. A run then spans several lookups of the name. */
const PAUSE_MS = 50;

/** Resolves with the milliseconds that a key took. */
type AskForKey = () => Promise<number>;

/** @param against another built checkout, which is measured afterwards */
export async function benchDeadAddress(workspace: Workspace, against: string | null, seconds: number): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log).finally(() => closeSync(log));
  await running.stop();
  const servers = new Servers(workspace.directory);
  try {
    const port = await policyServiceWithoutIds(servers, workspace.paths.policy);
    await dropAttempts(servers, port);
    const site = { servers, workspace, system: running.system, port };
    const compare = async (name: string, checkout: string, atMost: number | null): Promise<void> => {
      const healthy = await startKms(site, checkout, [OTHER_LIVE, LIVE]);
      const hurt = await startKms(site, checkout, [DEAD, LIVE]);
      const [healthyMs, hurtMs] = await alternate(healthy, hurt, seconds);
      const detail = `${median(hurtMs).toFixed(1)} : ${median(healthyMs).toFixed(1)} ms, ${hurtMs.length} keys each`;
      print({ name, value: median(hurtMs) / median(healthyMs), atMost, detail });
    };
    await compare('median key, one address dead : both healthy', CHECKOUT, MAX_RATIO);
    if (against !== null) await compare('the same for the other checkout', against, null);
  } finally {
    servers.stop();
  }
}

async function alternate(first: AskForKey, second: AskForKey, seconds: number): Promise<[number[], number[]]> {
  const times: [number[], number[]] = [[], []];
  for (const until = performance.now() + seconds * 1000; performance.now() < until; await delay(PAUSE_MS)) {
    times[0].push(await first());
    times[1].push(await second());
  }
  return times;
}

/** `dstack policy serve` behind a relay on both live addresses. @returns its port */
async function policyServiceWithoutIds(servers: Servers, policy: string): Promise<number> {
  const own = { host: '127.0.0.1', port: await sparePort() };
  const listen = `${own.host}:${own.port}`;
  await opened(servers.dstack(CHECKOUT, ['policy', 'serve', '--policy', policy, '--listen', listen]), own);
  return startRelay(listen, [LIVE, OTHER_LIVE], 'drop');
}

/** Linux drops attempts at a listener whose queue is full, as a machine does that is switched off. */
async function dropAttempts(servers: Servers, port: number): Promise<void> {
  const neverAccept = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)';
  const listen = `net.createServer().listen({ host: '${DEAD}', port: ${port}, backlog: 1 }, () => ${neverAccept})`;
  await opened(servers.program(process.execPath, ['-e', listen]), { host: DEAD, port });
  for (let isFull = false; !isFull;) {
    const socket = connect(port, DEAD).unref();
    socket.on('error', () => undefined);
    isFull = await Promise.race([once(socket, 'connect').then(() => false), delay(500, true)]);
    if (isFull) socket.destroy();
  }
}

interface Site {
  readonly servers: Servers;
  readonly workspace: Workspace;
  readonly system: System;
  /** Of the policy service, at each of its addresses. */
  readonly port: number;
}

/** A KMS in a mount namespace whose /etc/hosts gives the policy service these addresses. */
async function startKms(site: Site, checkout: string, addresses: readonly string[]): Promise<AskForKey> {
  const { directory, paths } = site.workspace;
  const [own, port] = [mkdtempSync(join(directory, 'kms-')), await sparePort()];
  const [keys, config, hosts] = [join(own, 'keys'), join(own, 'kms.json'), join(own, 'hosts')];
  cpSync(paths.keys, keys, { recursive: true });
  const webhook = { url: `http://${NAME}:${site.port}` };
  const core = {
    cert_dir: keys,
    admin: { socket: join(own, 'admin.sock') },
    auth_api: { type: 'webhook', webhook, insecure_allow_http: true },
  };
  const settings = mergeDocuments(parse(readFileSync(paths.kmsConfig, 'utf8')), { rpc: { port }, core });
  writeFileSync(config, JSON.stringify(settings));
  writeFileSync(hosts, addresses.map((address) => `${address} ${NAME}\n`).join(''));
  const withHosts = ['--map-root-user', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/hosts && exec "$@"', hosts];
  const command = [process.execPath, join(checkout, 'bin/dstack.mjs'), 'kms', '--config', config];
  await opened(site.servers.program('unshare', [...withHosts, ...command]), { host: '127.0.0.1', port });

  const agent = new Agent({ keepAlive: true, secureContext: appContext(site.system) });
  return () => timeKey(`https://localhost:${port}/prpc/GetAppKey?json`, agent);
}

function timeKey(url: string, agent: Agent): Promise<number> {
  const began = performance.now();
  return new Promise((resolve, reject) => {
    const call = request(
      url,
      { agent, method: 'POST', headers: { 'content-type': 'application/json' } },
      (response) => {
        if (response.statusCode !== 200) reject(new Error(`GetAppKey got the status ${response.statusCode}`));
        response.resume().on('end', () => resolve(performance.now() - began));
      },
    );
    call.on('error', reject).end('{"api_version":1,"vm_config":""}');
  });
}
