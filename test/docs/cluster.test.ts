// The example's TypeScript service, on a real KMS and real agents with certificates of ten seconds.
// `npm test -- generated` runs the page's command, which needs Go and Python.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { createHmac, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:https';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { DstackClient, type DstackError, mutualTls } from '../../sdk/typescript/src/index.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { eventually, inRepository } from '../support/cluster/programs.ts';
import { type FleetMember, IdentityFleet } from '../support/identity-fleet.ts';
import { get, HTTPS, listen, serve } from '../support/sdk/tls-protocols.ts';

const fleet = new IdentityFleet();
let invoices: FleetMember, receipts: FleetMember, stranger: FleetMember;
const idOf = ({ app }: FleetMember): string => app.appId.toString('hex');

beforeAll(async () => {
  await fleet.start(10);
  [invoices, receipts, stranger] = [await fleet.add('invoices'), await fleet.add('receipts'), await fleet.add('other')];
});
afterAll(() => fleet.stop());

interface Place {
  readonly member: FleetMember;
  readonly port: number;
}

/** Gives the service's lines with some beginning. */
type Lines = ((beginning: RegExp) => string[]) & { readonly child: ChildProcess };

function start(own: Place, peer: Place, more: object = {}): Lines {
  const env = {
    DSTACK_SIMULATOR_ENDPOINT: own.member.dstackSock,
    LISTEN_ADDRESS: `127.0.0.1:${own.port}`,
    PEER_ADDRESS: `127.0.0.1:${peer.port}`,
    CALLER_APP_ID: idOf(peer.member),
    PEER_APP_ID: idOf(peer.member),
    ...more,
  };
  const program = ['--no-warnings', inRepository('examples/cluster/invoices/invoices.ts')];
  const child = spawn(process.execPath, program, { env, stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => void child.kill('SIGKILL'));
  const lines: string[] = [];
  createInterface(child.stdout).on('line', (line) => lines.push(line));
  return Object.assign((beginning: RegExp) => lines.filter((line) => beginning.test(line)), { child });
}

async function stampOf({ dstackSock }: FleetMember): Promise<string> {
  const key = await new DstackClient(dstackSock).getKey('stamp');
  return `got the stamp ${createHmac('sha256', key).update('invoice 1').digest('hex')}`;
}

const serialOf = ({ directory }: FleetMember): string =>
  new X509Certificate(readFileSync(join(directory, 'svid.pem'))).serialNumber;

it('two services call each other through three renewals with no failed call, and refuse a third both ways', async () => {
  const placed = async (member: FleetMember): Promise<Place> => ({ member, port: await sparePort() });
  const [one, other, third] = [await placed(invoices), await placed(receipts), await placed(stranger)];
  const restricted = { SPIFFE_ENDPOINT_SOCKET: `unix://${receipts.identitySock}` };
  const pair = [
    { lines: start(one, other), own: invoices, peer: receipts, stamp: await stampOf(receipts) },
    { lines: start(other, one, restricted), own: receipts, peer: invoices, stamp: await stampOf(invoices) },
  ].map((service) => ({ ...service, serials: new Set<string>() }));
  // The third calls `invoices`. It also listens where another process of `invoices` expects `receipts`, and would serve it.
  const thirdLines = start(third, one);
  const misledLines = start({ member: invoices, port: 0 }, { member: receipts, port: third.port });
  for (const { lines, stamp } of pair) await eventually(() => expect(lines(/^got/)).toContain(stamp));

  await eventually(() =>
    expect(pair.map(({ own, serials }) => serials.add(serialOf(own)).size > 3)).toEqual([true, true]),
  );

  for (const { lines, peer, stamp } of pair) {
    const calls = lines(/^got/).length;
    await eventually(() => expect(lines(/^got/).length).toBeGreaterThan(calls));
    // Calls fail until the other service listens.
    const outcomes = lines(/^(got|failed)/);
    expect(new Set(outcomes.slice(outcomes.indexOf(stamp)))).toEqual(new Set([stamp]));
    expect(new Set(lines(/^stamped/))).toEqual(new Set([`stamped for ${peer.spiffeId}`]));
  }
  const refusal = `${stranger.spiffeId} is not among the peers`;
  await eventually(() => expect(pair[0]?.lines(/^refused/).join()).toContain(refusal));
  await eventually(() => expect(misledLines(/^failed/).join()).toContain(refusal));
  expect([...thirdLines(/^(got|stamped)/), ...misledLines(/^got/)]).toEqual([]);
}, 120_000);

it('at SIGTERM, the service finishes an open call, takes no other, and ends by itself', async () => {
  const tls = await mutualTls({ endpoint: receipts.dstackSock });
  onTestFinished(() => tls.close());
  const { port: peerPort } = await serve(HTTPS, tls, [idOf(invoices)]);
  const port = await sparePort();
  const lines = start({ member: invoices, port }, { member: receipts, port: peerPort });
  await eventually(() => expect(lines(/^serves/)).toHaveLength(1));
  const headers = { 'content-type': 'application/json', expect: '100-continue' };
  const options = { ...tls.clientOptions([idOf(invoices)]), method: 'POST', headers };
  const call = request(`https://127.0.0.1:${port}/stamp.Stamper/Stamp`, options);
  await once(call, 'continue');

  const closed = once(lines.child, 'close');
  lines.child.kill('SIGTERM');
  await eventually(() =>
    expect(HTTPS.call(tls, [idOf(invoices)], port)).rejects.toMatchObject({ code: 'ECONNREFUSED' }),
  );
  const [response] = await once(call.end('{"text":"invoice 1"}'), 'response');
  const stamp = Buffer.from(JSON.parse(await text(response)).stamp, 'base64').toString('hex');
  expect(`got the stamp ${stamp}`).toBe(await stampOf(invoices));
  expect([await closed, lines(/^stopped/)]).toEqual([[0, null], ['stopped']]);
});

it("the service's unit test passes without an agent", () => {
  const cwd = inRepository('examples/cluster/invoices');
  const [, ...words] = JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8')).scripts.test.split(' ');
  expect(execFileSync(process.execPath, words, { cwd, env: {}, encoding: 'utf8' })).toMatch(/\bpass 1\n/);
});

it('a GetTlsKey certificate with the names of a peer passes in neither direction', async () => {
  const tls = await mutualTls({ endpoint: invoices.dstackSock });
  onTestFinished(() => tls.close());
  const names = { subject: receipts.spiffeId, altNames: [receipts.dnsName], usageClientAuth: true };
  const { key, certificate_chain } = await new DstackClient(stranger.dstackSock).getTlsKey(names);
  const forged = { key, cert: certificate_chain.join('\n'), rejectUnauthorized: false, agent: false };
  const { port, callers } = await serve(HTTPS, tls, [idOf(receipts)]);
  await expect(get(port, forged)).rejects.toThrow();
  expect(callers).toEqual([]);
  const impostor = await listen(createServer(forged, (_, response) => response.end('in')));
  await expect(HTTPS.call(tls, [idOf(receipts)], impostor)).rejects.toMatchObject({
    code: 'SELF_SIGNED_CERT_IN_CHAIN',
  });
});

it('an application hears that the KMS refuses it, and recovers by itself after a restart of its agent', async () => {
  const errors: DstackError[] = [];
  const tls = await mutualTls({ endpoint: stranger.identitySock, onError: (error) => errors.push(error) });
  onTestFinished(() => tls.close());
  const { port } = await serve(HTTPS, tls, [idOf(stranger)]);
  fleet.revoke(stranger.app);
  await eventually(() => expect(errors.map(({ code }) => code)).toContain('MEASUREMENT_NOT_FOUND'));
  await expect(HTTPS.call(tls, [idOf(stranger)], port)).rejects.toMatchObject({ code: 'NOT_READY' });
  fleet.allow(stranger.app);
  await stranger.restart();
  await eventually(() => expect(tls.ready).toBe(true));
  expect(await HTTPS.call(tls, [idOf(stranger)], port)).toBe(idOf(stranger));
});
