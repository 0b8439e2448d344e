// Three applications under one KMS, with SVIDs of ten seconds. The steps build on one another.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';
import { fileGovernance, newestRoot } from '../../support/kms/rotation.ts';
import { call } from '../../support/running-agent.ts';
import { TlsClient } from '../../support/tls-client.ts';

const GO = join(import.meta.dirname, '../../../build/interop/spiffe/service');

interface Service {
  readonly port: string;
  call(server: Service, expected: string): Promise<string>;
}

const run = promisify(execFile);
const fleet = new IdentityFleet();
const children: ChildProcess[] = [];
let payments: FleetMember, orders: FleetMember, third: FleetMember;
let go: Service, python: Service;

async function start(command: string, args: string[], env = process.env): Promise<Service> {
  const child = spawn(command, args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
  children.push(child);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const next = async (): Promise<string> => (await lines.next()).value ?? expect.fail(`${command} has ended`);
  return {
    port: await next(),
    call({ port }, expected) {
      child.stdin.write(`${port} ${expected}\n`);
      return next();
    },
  };
}

const endpoint = ({ identitySock }: FleetMember) => ({ SPIFFE_ENDPOINT_SOCKET: `unix://${identitySock}` });
const startPython = (directory: string, client: FleetMember) =>
  start('python3', [join(import.meta.dirname, 'service.py'), directory, client.spiffeId]);
const leafOf = ({ directory }: FleetMember) => new X509Certificate(readFileSync(join(directory, 'svid.pem')));
const expiry = (leaf: X509Certificate): number => Date.parse(leaf.validTo) + 1100;

async function greetEachOther(): Promise<void> {
  expect(await go.call(python, orders.spiffeId)).toBe(`hello ${payments.spiffeId}`);
  expect(await python.call(go, payments.dnsName)).toBe(`hello ${orders.spiffeId}`);
}

beforeAll(async () => {
  await fleet.start(10);
  payments = await fleet.add('payments', { identityNames: ['payments.internal'] });
  orders = await fleet.add('orders');
  third = await fleet.add('third');
  for (const { directory } of [payments, orders, third])
    while (!existsSync(join(directory, 'svid.pem'))) await delay(50);
  go = await start(GO, [orders.spiffeId], endpoint(payments));
  python = await startPython(orders.directory, payments);
});

afterAll(async () => {
  for (const child of children) child.kill();
  await fleet.stop();
});

it('go-spiffe and Python authenticate each other, also by a granted name', async () => {
  await greetEachOther();
  expect(await python.call(go, 'payments.internal')).toBe(`hello ${orders.spiffeId}`);
});

it('openssl verifies an SVID strictly', async () => {
  const args = ['verify', '-x509_strict', '-check_ss_sig', '-CAfile', 'bundle.pem', 'svid.pem'];
  expect((await run('openssl', args, { cwd: orders.directory })).stdout).toBe('svid.pem: OK\n');
});

it('a third application passes for neither with its SVID', async () => {
  const other = await start(GO, [orders.spiffeId], endpoint(third));
  expect(await python.call(other, third.dnsName)).toBe(`hello ${orders.spiffeId}`);
  for (const name of [payments.dnsName, 'payments.internal'])
    expect(await python.call(other, name)).toContain('Hostname mismatch');
  expect(await go.call(other, orders.spiffeId)).toContain('unexpected ID');
  expect(await other.call(python, orders.spiffeId)).toBe('forbidden');
  expect(await other.call(go, payments.spiffeId)).toMatch(/^failed/);
});

it('nor with a GetTlsKey certificate in their names', async () => {
  const wanted = {
    subject: orders.spiffeId,
    alt_names: [payments.dnsName, orders.dnsName],
    usage_server_auth: true,
    usage_client_auth: true,
  };
  const { json } = await call(third.dstackSock, 'http://localhost/GetTlsKey', wanted);
  const directory = join(third.directory, 'chosen');
  mkdirSync(directory);
  copyFileSync(join(third.directory, 'bundle.pem'), join(directory, 'bundle.pem'));
  writeFileSync(join(directory, 'svid_key.pem'), [json['key'], json['certificate_chain']].flat().join(''));
  const other = await startPython(directory, orders);
  expect(await python.call(other, payments.dnsName)).toContain('CERTIFICATE_VERIFY_FAILED');
  expect(await go.call(other, orders.spiffeId)).toContain('no URI SAN');
  expect(await other.call(go, payments.dnsName)).not.toContain('hello');
  expect(await other.call(python, orders.dnsName)).not.toContain('hello');
});

it("an SVID's key opens nothing at the KMS", async () => {
  const pem = readFileSync(join(orders.directory, 'svid_key.pem'), 'utf8');
  const client = new TlsClient(fleet.port, { key: pem, cert: pem });
  for (const method of ['GetKey', 'GetAppKey', 'GetKmsKey', 'GetSessionChallenge', 'BindSession'])
    expect((await client.call(method, { name: 'n' })).json()).toMatchObject({ code: 'UNAUTHORIZED' });
  client.close();
});

it('both outlive their certificates, with new keys and no failed call', async () => {
  const before = [payments, orders].map((member) => ({ member, leaf: leafOf(member) }));
  while (before.some(({ leaf }) => Date.now() < expiry(leaf))) {
    await delay(200);
    await greetEachOther();
  }
  for (const { member, leaf } of before) expect(leafOf(member).publicKey.equals(leaf.publicKey)).toBe(false);
});

it('a revoked application gets no renewal, and its peer refuses it', async () => {
  // Just after a renewal, so that none is in flight.
  const { serialNumber } = leafOf(payments);
  while (leafOf(payments).serialNumber === serialNumber) await delay(50);
  fleet.revoke(payments.app);
  const last = leafOf(payments);
  await delay(expiry(last) - Date.now());
  expect(leafOf(payments).serialNumber).toBe(last.serialNumber);
  expect(await python.call(go, payments.dnsName)).toContain('certificate has expired');
  expect(await go.call(python, orders.spiffeId)).toMatch(/^failed/);
  await expect(run(GO, [orders.spiffeId], { env: endpoint(payments), timeout: 10_000 })).rejects.toThrow(
    'PermissionDenied',
  );
});

it('listed again, it recovers without a restart', async () => {
  fleet.allow(payments.app);
  await expect.poll(() => python.call(go, payments.dnsName), { timeout: 20_000 }).toContain('hello');
  await greetEachOther();
});

it('the root rotates with no failed call, and the old CA leaves the bundles', async () => {
  const bundles = () => [payments, orders].map(({ directory }) => readFileSync(join(directory, 'bundle.pem'), 'utf8'));
  const greetUntil = async (done: (bundle: string) => boolean): Promise<void> => {
    while (!bundles().every(done)) {
      await delay(200);
      await greetEachOther();
    }
  };
  const [oldCa = ''] = bundles();
  const owner = fileGovernance(fleet.workspace.policyFile);
  await owner.register(await newestRoot(fleet.workspace));
  const next = await newestRoot(fleet.workspace, 'CreateRootEpoch');
  await owner.register(next);
  await greetUntil((bundle) => bundle !== oldCa);
  await owner.activate(next);
  await greetUntil((bundle) => !bundle.includes(oldCa));
  await greetEachOther();
  expect(leafOf(payments).verify(new X509Certificate(oldCa).publicKey)).toBe(false);
});
