import { globSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { parse } from 'smol-toml';
import { expect, test } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { valueAt } from '../../src/lib/config/merge.ts';
import { attestedIdentity, machineOf } from '../support/development-kms.ts';
import { Replica } from '../support/kms/replica.ts';
import { buildLibrary } from '../support/native/with-shim.ts';
import { LISTED, observedWorkspace } from '../support/observed-kms.ts';

// The address in the pods' kms.toml is measured, so it must work in whichever cluster the image meets.

const shipped = parse(readFileSync(join(import.meta.dirname, '../../deploy/kms/kubernetes/kms.toml'), 'utf8'));
const address = valueAt(shipped, 'rpc.address');
const OK = /^HTTP\/1\.. 200 /;
const noIpv6 = buildLibrary('no-ipv6');
const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some((one) => one.address === '::1'));

async function startPod(before = ':') {
  const healthPort = await sparePort();
  const workspace = observedWorkspace();
  const replica = new Replica({ workspace, listen: { rpc: { address, port: 0, health_port: healthPort } } });
  const kms = await replica.spawn({ before });
  expect(kms.status, kms.text).toBeNull();
  const probe = (host: string): Promise<string> => {
    const socket = connect(healthPort, host);
    socket.write('GET /health HTTP/1.0\r\n\r\n');
    return text(socket);
  };
  const auditedPeer = async (): Promise<unknown> => {
    const identity = await attestedIdentity(replica.port, machineOf(LISTED));
    const socket = connectTls({ ...identity, host: '127.0.0.1', port: replica.port, rejectUnauthorized: false });
    socket.write('GET /prpc/GetKey?json&name=a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
    expect(await text(socket)).toMatch(OK);
    const [log = ''] = globSync(join(workspace.directory, '**/audit-*.jsonl'));
    return /"(tcp:[^"]*):\d+"/.exec(readFileSync(log, 'utf8'))?.[1];
  };
  return { probe, auditedPeer };
}

test.skipIf(!hasIpv6)('a pod serves both families, and records an IPv4 peer as IPv4', async () => {
  const { probe, auditedPeer } = await startPod();
  for (const host of ['::1', '127.0.0.1']) expect(await probe(host)).toMatch(OK);
  expect(await auditedPeer()).toBe('tcp:127.0.0.1');
});

test('on a kernel without IPv6, a pod serves IPv4', async () => {
  const { probe, auditedPeer } = await startPod(`export LD_PRELOAD='${noIpv6()}'`);
  expect(await probe('127.0.0.1')).toMatch(OK);
  await expect(probe('::1')).rejects.toMatchObject({ syscall: 'connect' });
  expect(await auditedPeer()).toBe('tcp:127.0.0.1');
});
