// The first test builds the programs for the second, which gives them certificates of ten seconds.
import { type ChildProcess, spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, expect, it } from 'vitest';
import { freePort } from '../../../src/cli/dev/free-port.js';
import { eventually, inRepository, run } from '../../support/cluster/programs.js';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.js';
import { follow } from '../../support/page.js';
import { call } from '../../support/running-agent.js';

const GO = ['payments/payments'];
const PYTHON = ['venv/bin/python', 'orders/orders.py'];
const folder = mkdtempSync(join(tmpdir(), 'cluster example-'));
const built = join(folder, 'build/cluster-example');
const children: ChildProcess[] = [];
const fleet = new IdentityFleet();
await fleet.start(10);
const add = async (name: string) => ({ ...(await fleet.add(name)), port: await freePort(0) });
const [payments, orders, stranger] = [await add('payments'), await add('orders'), await add('stranger')];
type App = typeof payments;

afterAll(async () => {
  for (const child of children) child.kill('SIGKILL');
  await fleet.stop();
  rmSync(folder, { recursive: true });
});

/** Returns the outcomes of its calls, as they come. */
function start([program = '', ...args]: readonly string[], app: App, peer: App): string[] {
  const env = {
    SPIFFE_ENDPOINT_SOCKET: `unix://${app.dstackSock}`,
    GRPC_VERBOSITY: 'NONE',
    LISTEN_ADDRESS: `127.0.0.1:${app.port}`,
    PEER_ADDRESS: `127.0.0.1:${peer.port}`,
    PEER_APP_ID: peer.app.appId.toString('hex'),
  };
  const child = spawn(program, args, { cwd: built, env, stdio: ['ignore', 'pipe', 'inherit'] });
  children.push(child);
  const outcomes: string[] = [];
  createInterface(child.stdout).on('line', (line) => void (/^(got|failed)/.test(line) && outcomes.push(line)));
  return outcomes;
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
  expect(await run('gofmt', '-l', inRepository('examples/cluster'))).toBe('');
});

it('both outlive their certificates with no failed call, and neither serves or calls a stranger', async () => {
  const pair = [
    { outcomes: start(GO, payments, orders), stamp: await stampOf(orders, 'payment 1') },
    { outcomes: start(PYTHON, orders, payments), stamp: await stampOf(payments, 'order 1') },
  ];
  for (const { outcomes, stamp } of pair) await eventually(() => expect(outcomes).toContain(stamp));

  // Each program of the stranger calls a service, and would serve it too.
  const second = { ...stranger, port: await freePort(0) };
  const refusals = [
    [start(GO, stranger, orders), /PermissionDenied/],
    [start(PYTHON, second, payments), /UNAVAILABLE/],
    [start(GO, { ...payments, port: 0 }, { ...orders, port: second.port }), /is another application/],
    [
      start(PYTHON, { ...orders, port: 0 }, { ...payments, port: stranger.port }),
      /hostname verification|not in peer certificate/i,
    ],
  ] as const;
  for (const [outcomes, reason] of refusals) await eventually(() => expect(outcomes.join()).toMatch(reason));

  // At four calls a second, these outlast the first certificate and the last connection that was made with it.
  for (const { outcomes, stamp } of pair) {
    outcomes.splice(0, outcomes.indexOf(stamp));
    await eventually(() => expect(outcomes.length).toBeGreaterThan(68));
    expect(new Set(outcomes)).toEqual(new Set([stamp]));
  }
  for (const [outcomes] of refusals) expect(outcomes.join()).not.toContain('got the stamp');
});
