import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, type ConnectionOptions } from 'node:tls';
import { afterEach, expect, it } from 'vitest';
import { attestedCsr } from '../../../src/client/kms-cert-signer.ts';
import { fetchSealingKey } from '../../../src/client/sealing-key.ts';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { rootProtocol } from '../../../src/lib/x509/root-links.ts';
import { attestedClient, machineOf, NOW, testApp } from '../../support/development-kms.ts';
import { rootOf } from '../../support/kms/held-roots.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { type ListedRoot, pinnedClient } from '../../support/kms/rotation.ts';
import { portOf } from '../../support/recorded-kms.ts';

const [STAYS, FOLLOWS] = [testApp('stays'), testApp('follows')];
const spkiOf = (root: ListedRoot) => Buffer.from(root.ca_pubkey, 'hex');
const keyOf = (pem: string) => hex(new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' }));

afterEach(stopAll);

/** A KMS whose root 1 is current, while one application stays on root 0. */
async function rotated(leaked = false) {
  const kms = await Replica.bootstrap([STAYS, FOLLOWS]);
  const edit = (fields: object) => {
    const policy = JSON.parse(kms.policy) as { apps: Record<string, object> };
    for (const [id, entry] of Object.entries(policy.apps))
      if (id.toLowerCase().endsWith(hex(STAYS.appId))) Object.assign(entry, fields);
    kms.policy = JSON.stringify({ ...policy, gatewayAppId: 'any' });
  };
  edit({ rootEpoch: 0 });
  const first = await kms.newest();
  await kms.newest('CreateRootEpoch', { leaked });
  const roots = [first, await kms.rotate()] as const;
  const clientOf = (pin: 0 | 1, app = STAYS) => pinnedClient(portOf(kms.app), app, roots[pin]);
  const cas = [(await clientOf(0).getTempCaCert()).caCert, (await clientOf(1).getTempCaCert()).caCert];
  const handshake = async (options: ConnectionOptions) => {
    const socket = connect({ host: '127.0.0.1', port: portOf(kms.app), rejectUnauthorized: false, ...options });
    await once(socket, 'secureConnect');
    const leaf = socket.getPeerX509Certificate();
    socket.destroy();
    const root = cas.findIndex((ca) => leaf?.verify(new X509Certificate(ca).publicKey));
    return { root, isTrusted: socket.authorized };
  };
  const sealingRoot = async (pin: 0 | 1, { appId } = STAYS) =>
    (await fetchSealingKey(kms.url, spkiOf(roots[pin]), { appId, legacy: false, now: NOW })).epochs?.rootEpoch;
  /** The roots under which OpenSSL accepts a new chain, and the one that it ends with. */
  const chainOf = async (pin: 0 | 1, subject: string) => {
    const key = rootOf('K').rpcKey;
    const usage = { serverAuth: true, clientAuth: true, embedQuote: false, embedAppInfo: false };
    const attest = () => machineOf(STAYS).attest(certificateReportData(key.spki));
    const request = { ...usage, key, subject, altNames: [], notBefore: null, notAfter: null, attest };
    const { csr, signature } = await attestedCsr(request);
    const { certificateChain: chain } = await clientOf(pin).signCert(csr, signature, '');
    const [file, ca] = [kms.path('chain.pem'), kms.path('ca.pem')];
    writeFileSync(file, chain.join(''));
    const under = [0, 1].filter((epoch) => {
      writeFileSync(ca, cas[epoch] ?? '');
      return spawnSync('openssl', ['verify', '-no_check_time', '-CAfile', ca, '-untrusted', file, file]).status === 0;
    });
    return { under, last: cas.map(keyOf).indexOf(keyOf(chain.at(-1) ?? '')), length: chain.length };
  };
  return { kms, edit, roots, cas, clientOf, handshake, sealingRoot, chainOf };
}

it('shows the oldest root in use, unless the host name or the pin asks for another', async () => {
  const { kms, roots, cas, handshake } = await rotated();
  await kms.start();
  const asking = (root: Uint8Array | 'current') => ({ ALPNProtocols: ['http/1.1', rootProtocol(root)] });
  const rows: [ConnectionOptions, number][] = [
    [{ servername: 'localhost' }, 0],
    [{ servername: 'root-0.kms.example' }, 0],
    [{ servername: 'ROOT-1.kms.example' }, 1],
    [{ servername: 'root-1.kms.example', ALPNProtocols: ['h2'] }, 1],
    [{ servername: 'root-7.kms.example' }, 1],
    [{ servername: 'localhost', ...asking('current') }, 1],
    [{ servername: 'localhost', ...asking(spkiOf(roots[1])) }, 1],
    [{ servername: 'root-1.kms.example', ...asking(spkiOf(roots[0])) }, 0],
  ];
  for (const [options, root] of rows)
    expect(await handshake({ ...options, ca: cas[root] }), JSON.stringify(options)).toEqual({ root, isTrusted: true });
  for (const servername of ['', 'root-1', 'root-1.*.example', `root-1.${'a'.repeat(64)}`])
    expect(await handshake({ servername, ca: cas[1] })).toEqual({ root: 0, isTrusted: false });
});

it('gives keys, certificates and sealing keys of the root that each machine is on', async () => {
  const { kms, roots, clientOf, sealingRoot, chainOf } = await rotated();
  expect([(await kms.key(STAYS)).rootEpoch, (await kms.key(FOLLOWS)).rootEpoch]).toEqual([0, 1]);
  expect(await clientOf(1).getAppKey('')).toMatchObject({ rootEpoch: 1 });
  expect([await sealingRoot(0), await sealingRoot(1), await sealingRoot(1, FOLLOWS)]).toEqual([0, 1, 1]);
  await expect(sealingRoot(0, FOLLOWS)).rejects.toThrow('may be on a later root');
  expect(await chainOf(0, 'web')).toEqual({ under: [0], last: 0, length: 3 });
  expect(await chainOf(1, 'web')).toEqual({ under: [1], last: 1, length: 3 });
  expect(await chainOf(1, 'dstack-guest-agent')).toEqual({ under: [0, 1], last: 1, length: 4 });
  expect(await chainOf(0, 'dstack-gateway')).toEqual({ under: [0, 1], last: 0, length: 4 });

  const guest = await attestedClient(portOf(kms.app), machineOf(FOLLOWS));
  expect((await guest.call('GetAppKey', { api_version: 1 })).json()['error']).toContain('begins with "root-1."');
  expect((await guest.call('GetMeta')).json()).toMatchObject({
    k256_pubkey: roots[0].k256_pubkey,
    later_k256_pubkeys: [roots[1].k256_pubkey],
  });
  guest.close();
});

it('leaves a root when the last stay ends, also while idle, and returns only on a command', async () => {
  const { kms, edit, handshake } = await rotated();
  const sleeping: (() => void)[] = [];
  const sleep = () => new Promise<void>((wake) => sleeping.push(wake));
  kms.overrides = { ...kms.overrides, rotationTiming: { ...SYSTEM_TIMING, sleep } };
  await kms.start();
  edit({ devices: 'a mistake' });
  await kms.key(FOLLOWS);
  expect(await handshake({})).toMatchObject({ root: 0 });
  edit({ devices: undefined, rootEpoch: undefined });
  for (const wake of sleeping.splice(0)) wake();
  await expect.poll(() => handshake({})).toMatchObject({ root: 1 });

  edit({ rootEpoch: 0 });
  await kms.start();
  await expect(kms.key(STAYS)).rejects.toThrow('but this KMS has moved all applications to a later root');
  expect(await handshake({})).toMatchObject({ root: 1 });
  expect((await kms.epochs()).problems.join()).toContain('[STAY_NOT_CONFIRMED root_epoch=0 ');
  await kms.epochs('RollBackEpoch', { root_epoch: 0 });
  expect([(await kms.key(STAYS)).rootEpoch, (await kms.key(FOLLOWS)).rootEpoch]).toEqual([0, 1]);
});

it('links no leaked root to the next one, and lets nobody seal to it', async () => {
  const { cas, clientOf, handshake, sealingRoot, chainOf } = await rotated(true);
  expect(await handshake({ servername: 'root-1.kms.example', ca: cas[0] })).toEqual({ root: 1, isTrusted: false });
  expect(await chainOf(1, 'dstack-gateway')).toEqual({ under: [1], last: 1, length: 3 });
  for (const subject of ['dstack-gateway', 'web']) await expect(chainOf(0, subject)).rejects.toThrow('leaked');
  await expect(clientOf(0).getAppKey('')).rejects.toThrow('have leaked');
  await expect(sealingRoot(0)).rejects.toThrow('has leaked');
  expect(await sealingRoot(1)).toBe(1);
  const bundle = await clientOf(1).getIdentityBundle(AbortSignal.timeout(30_000));
  expect(bundle.objects('authorities', 9)).toHaveLength(1);
});
