// The first test builds the programs for the second, which gives them certificates of ten seconds.
import { type ChildProcess, spawn } from 'node:child_process';
import { createHmac, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, expect, it } from 'vitest';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { eventually, inRepository, run } from '../../support/cluster/programs.ts';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';
import { follow } from '../../support/page.ts';
import { call } from '../../support/running-agent.ts';

const GO = ['payments/payments'];
const PYTHON = ['venv/bin/python', 'orders/orders.py'];
const TYPESCRIPT = [process.execPath, '--no-warnings', 'invoices/invoices.mjs'];
const folder = mkdtempSync(join(tmpdir(), 'cluster example-'));
const built = join(folder, 'build/cluster-example');
const children: ChildProcess[] = [];
const fleet = new IdentityFleet();

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL');
  await fleet.stop();
  rmSync(folder, { recursive: true });
});

interface Place {
  readonly member: FleetMember;
  readonly port: number;
}

interface Output {
  /** Of its own calls, as they come. */
  readonly outcomes: string[];
  readonly refusals: string[];
}

const idOf = ({ app }: FleetMember): string => app.appId.toString('hex');

function start([program = '', ...args]: readonly string[], own: Place, caller: FleetMember, peer: Place): Output {
  const env = {
    DSTACK_SIMULATOR_ENDPOINT: own.member.dstackSock,
    SVID_DIRECTORY: own.member.directory,
    GRPC_VERBOSITY: 'NONE',
    LISTEN_ADDRESS: `127.0.0.1:${own.port}`,
    CALLER_APP_ID: idOf(caller),
    PEER_ADDRESS: `127.0.0.1:${peer.port}`,
    PEER_APP_ID: idOf(peer.member),
  };
  const child = spawn(program, args, { cwd: built, env, stdio: ['ignore', 'pipe', 'inherit'] });
  children.push(child);
  const output: Output = { outcomes: [], refusals: [] };
  createInterface(child.stdout).on('line', (line) => {
    if (/^(got|failed)/.test(line)) output.outcomes.push(line);
    if (line.startsWith('refused')) output.refusals.push(line);
  });
  return output;
}

const serialOf = ({ directory }: FleetMember): string =>
  new X509Certificate(readFileSync(join(directory, 'svid.pem'))).serialNumber;

/** An application with two allowed versions. The newer one is at the port. */
async function application(name: string): Promise<Place & { readonly older: FleetMember }> {
  const older = await fleet.add(`${name}-1`);
  return { older, member: await fleet.add(`${name}-2`, {}, { versionOf: older.app }), port: await sparePort() };
}

async function stampOf({ dstackSock }: FleetMember, text: string): Promise<string> {
  const { json } = await call(dstackSock, 'http://localhost/GetKey', { path: 'stamp' });
  return `got the stamp ${createHmac('sha256', Buffer.from(String(json['key']), 'hex'))
    .update(text)
    .digest('hex')}`;
}

it("the guide's command shows the calls and the refusals", async () => {
  const own = { 'examples/cluster': `'${inRepository('examples/cluster')}'` };
  // With cgo, Go reuses the packages that the other suites have compiled.
  const stop = await follow('examples/cluster/README.md', { folder, own, env: { CGO_ENABLED: '1' } });
  await stop();
  expect(await run('go', '-C', join(built, 'payments'), 'vet')).toBe('');
  const descriptorIn = (place: string) =>
    /fileDesc\(\s*.([\w+/]+)/.exec(readFileSync(join(place, 'invoices/stamp-pb.ts'), 'utf8'))?.[1];
  expect(descriptorIn(inRepository('examples/cluster')), 'the committed stamp-pb.ts').toBe(descriptorIn(built) ?? '');
  for (const name of ['payments', 'orders', 'invoices']) {
    const read = (file: string): string => readFileSync(inRepository(`examples/cluster/${name}/${file}`), 'utf8');
    expect(JSON.parse(read('app-compose.json')).docker_compose_file, name).toBe(read('docker-compose.yaml'));
  }
  expect(await run('gofmt', '-l', inRepository('examples/cluster'))).toBe('');
});

it('three services outlive three renewals with no failed call, and refuse a stranger and a revoked version', async () => {
  await fleet.start(10);
  const [payments, orders] = [await application('payments'), await application('orders')];
  const [invoices, stranger] = [await application('invoices'), await fleet.add('stranger')];
  const ring = [
    { program: GO, own: payments, caller: invoices, peer: orders, text: 'payment 1' },
    { program: PYTHON, own: orders, caller: payments, peer: invoices, text: 'order 1' },
    { program: TYPESCRIPT, own: invoices, caller: orders, peer: payments, text: 'invoice 1' },
  ];
  const services = await Promise.all(
    ring.map(async ({ program, own, caller, peer, text }) => {
      const impostor = { member: stranger, port: await sparePort() };
      return {
        own,
        stamp: await stampOf(peer.member, text),
        serials: new Set<string>(),
        ...start(program, own, caller.member, peer),
        // The Go program goes on showing a certificate that has expired, so each refusal is the service's.
        olderCaller: start(GO, { member: caller.older, port: 0 }, stranger, own),
        // The stranger calls the service. It would also serve a copy of the service, which takes it for the peer.
        strangeCaller: start(GO, impostor, own.member, own),
        misled: start(program, { ...own, port: 0 }, caller.member, { ...peer, port: impostor.port }),
      };
    }),
  );
  for (const { outcomes, stamp, olderCaller } of services) {
    await eventually(() => expect(outcomes).toContain(stamp));
    await eventually(() => expect(olderCaller.outcomes.at(-1)).toMatch(/^got the stamp/));
  }

  for (const { own } of services) fleet.allow(own.member.app);
  await eventually(() =>
    expect(services.map(({ own, serials }) => serials.add(serialOf(own.member)).size > 3)).toEqual([true, true, true]),
  );
  for (const { olderCaller, own } of services) {
    // Three renewals can be over just before the last certificate of the older version ends.
    await eventually(async () =>
      expect((await call(own.older.dstackSock, 'http://localhost/GetSvid', {})).json).toMatchObject({
        code: 'MEASUREMENT_NOT_FOUND',
      }),
    );
    await eventually(() => expect(olderCaller.outcomes.slice(-8).join()).not.toContain('got the stamp'));
  }

  for (const { outcomes, stamp, refusals, strangeCaller, misled } of services) {
    // gRPC waits ever longer before it connects again to a server that was not there yet.
    await eventually(() => expect(refusals.join()).toContain(stranger.spiffeId));
    await eventually(() =>
      expect(misled.outcomes.join()).toMatch(
        /is another application|hostname verification|not in peer certificate|is not among the peers/i,
      ),
    );
    const calls = outcomes.length;
    await eventually(() => expect(outcomes.length).toBeGreaterThan(calls));
    // Calls fail until the peer listens.
    expect(new Set(outcomes.slice(outcomes.indexOf(stamp)))).toEqual(new Set([stamp]));
    expect([...strangeCaller.outcomes, ...misled.outcomes].join()).not.toContain('got the stamp');
  }
});
