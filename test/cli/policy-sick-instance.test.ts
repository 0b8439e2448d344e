// One of two instances of the policy service loses its database. The oracle is the keys that a KMS releases.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join, resolve } from 'node:path';
import { expect, it, onTestFinished, type TestContext, vi } from 'vitest';
import { startPolicyService } from '../../src/policy-service/policy-service.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { KnownNames } from '../../src/http/client/known-names.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { issueCertificate } from '../support/deploy/policy-certificates.ts';
import { temporaryFolder } from '../support/images/small-image.ts';
import { KEPT, numberedKms, REVOKED, served, SETTLED } from '../support/kms/numbered-policy.ts';
import { policyCommand } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';
import { requireProgram } from '../support/require-program.ts';

vi.setConfig({ testTimeout: 180_000 });
const DEPLOY = resolve(import.meta.dirname, '../../deploy/policy');
const NAME = 'policy.test';
const HOSTS = ['127.0.0.2', '127.0.0.3'];
const FAULTS = ['refuses', 'is silent'] as const;
type Fault = (typeof FAULTS)[number];

/** The network between one instance and the database. */
async function linkTo(port: number) {
  const sockets = new Set<Socket>();
  let fault: Fault | null = null;
  const server = createServer((near) => {
    sockets.add(near.on('error', () => undefined));
    if (fault === 'refuses') near.resetAndDestroy();
    if (fault !== null) return;
    const far = connect(port, '127.0.0.1').on('error', () => near.destroy());
    sockets.add(far);
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const set = (next: Fault | null): void => {
    fault = next;
    for (const socket of sockets) socket.unpipe();
    if (next !== 'is silent') for (const socket of sockets) socket.destroy();
  };
  onTestFinished(() => void (set('refuses'), server.close()));
  return { set, url: `postgresql://postgres@127.0.0.1:${(server.address() as AddressInfo).port}/policy` };
}

/** @param front gives the addresses of the service's name, for instances on this port */
async function fleet(context: TestContext, front: (port: number, folder: string) => string[]) {
  const database = await postgres(context);
  const [folder, port] = [temporaryFolder(), await sparePort()];
  const tls = issueCertificate(folder, NAME);
  const { kms: first, file } = await numberedKms('own file');
  await policyCommand(`import ${file} --policy ${database.url()}`);
  await policyCommand(`revoke --app-id ${hex(REVOKED.appId)} --policy ${database.url()}`);
  const links = [];
  for (const host of HOSTS) {
    const link = await linkTo(database.port);
    const service = await startPolicyService({ policy: link.url, host, port, tls });
    onTestFinished(() => service.stop());
    links.push(link);
  }
  const addresses = front(port, folder);
  vi.spyOn(KnownNames.prototype, 'addressesOf').mockImplementation(async (name) =>
    name === NAME ? addresses : ['127.0.0.1'],
  );
  const webhook = { url: `https://${NAME}:${port}`, ca: readFileSync(join(folder, 'pins.pem'), 'utf8') };
  const kms = await first.join({ auth_api: { type: 'webhook', webhook } });
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
  /** Four callers ask for keys until `isDone`, and five times more. @returns what went wrong */
  const refusals = async (isDone: () => boolean): Promise<string[]> => {
    const found: string[] = [];
    const caller = async (): Promise<void> => {
      for (let more = 5; more > 0; more -= Number(isDone()))
        await kms.key(KEPT).catch((error: unknown) => found.push(String(error)));
    };
    await Promise.all([caller(), caller(), caller(), caller()]);
    return found;
  };
  return { kms, links, refusals };
}

it('behind HAProxy, no key is refused once an instance without its database is marked down', async (context) => {
  requireProgram(context, 'haproxy');
  let log = '';
  const { kms, links, refusals } = await fleet(context, (port, folder) => {
    const config = readFileSync(join(DEPLOY, 'database/haproxy.cfg'), 'utf8')
      .replace('bind :8443', `bind 127.0.0.1:${port}\n  log stdout format raw daemon notice`)
      .replace('parse-resolv-conf', `nameserver unused 127.0.0.1:${port}`)
      .replace('policy-a:8443', `${HOSTS[0]}:${port}`)
      .replace('policy-b:8443', `${HOSTS[1]}:${port}`);
    writeFileSync(join(folder, 'shipped.cfg'), config);
    execFileSync('haproxy', ['-c', '-f', join(folder, 'shipped.cfg')]);
    // Copies from dstack-node 0.6 lack this line, and the KMS must do without it.
    writeFileSync(join(folder, 'haproxy.cfg'), config.replace(/.*on-marked-down.*\n/, ''));
    const haproxy = spawn('haproxy', ['-db', '-f', join(folder, 'haproxy.cfg')], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    onTestFinished(() => void haproxy.kill());
    haproxy.stdout.on('data', (chunk) => (log += String(chunk)));
    return ['127.0.0.1'];
  });
  const stateOf = (server: string): string =>
    [...log.matchAll(new RegExp(`policy/${server} is (\\w+)`, 'g'))].at(-1)?.[1] ?? 'UP';
  // After the first turn, all kept connections lead to the instance that fails next.
  for (const [at, fault] of FAULTS.entries()) {
    const server = at === 0 ? 'a' : 'b';
    await refusals(() => true);
    links[at]?.set(fault);
    const early = refusals(() => stateOf(server) === 'DOWN');
    await expect.poll(() => stateOf(server), SETTLED).toBe('DOWN');
    expect(await refusals(() => true), fault).toEqual([]);
    expect(await served(kms)).toEqual([true, false]);
    // A request that waits for a silent instance must not fail later either. Before the mark, all attempts may meet a refusing one.
    const before = await early;
    if (fault === 'is silent') expect(before).toEqual([]);
    links[at]?.set(null);
    await expect.poll(() => stateOf(server), SETTLED).toBe('UP');
  }
});

it('under one name with both addresses, an instance without its database costs no key', async (context) => {
  const { kms, links, refusals } = await fleet(context, () => HOSTS);
  for (const [at, fault] of FAULTS.entries()) {
    await refusals(() => true);
    links[at]?.set(fault);
    expect(await refusals(() => true), fault).toEqual([]);
    expect([await served(kms), await kms.complaints()]).toEqual([[true, false], []]);
    links[at]?.set(null);
  }
  for (const link of links) link.set('refuses');
  expect(await served(kms)).toEqual([false, false]);
});
