import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { loadRoots, serveRoots } from '../../../src/kms/epochs/served-roots.ts';
import { newestRoot, storedRoot, withoutRoot, withRoot } from '../../../src/kms/keys/stored-roots.ts';
import { certificateEnd } from '../../../src/lib/x509/certificate-end.ts';
import { rootOf, storing } from '../../support/kms/held-roots.ts';

const isIssuedBy = (pem: string, letter: string): boolean =>
  new X509Certificate(pem).verify(new X509Certificate(rootOf(letter).rootCa.certificatePem).publicKey);

it('no later root certifies the stored TLS key, and each has one key of its own', async () => {
  const services = await storing('ABC');
  const keys: string[] = [];
  for (const epoch of [0, 1, 1, 2]) {
    const served = await serveRoots(await services.store.load(), epoch, 'running', services);
    expect(isIssuedBy(served.rpcCert, 'ABC'.charAt(epoch))).toBe(true);
    expect(served.links).toHaveLength(epoch);
    const { rpcCert } = await services.store.load();
    expect([isIssuedBy(rpcCert, 'A'), rpcCert === served.rpcCert]).toEqual([true, epoch === 0]);
    keys.push(p256KeyToPem(served.keys.rpcKey));
  }
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 1, 1, 3]);
  expect(keys[0]).toBe((await services.store.load()).rpcKey);
});

it.each([
  [1, 'start', true],
  [1, 'running', false],
  [0, 'start', false],
] as const)('a new CA certificate for epoch %i of 1, at %s, is stored: %s', async (epoch, moment, isStored) => {
  const services = await storing('AB');
  const before = await services.store.load();
  const end = certificateEnd(before.rootCaCert);
  services.time.now = end - 1;
  const { keyring, keys } = await serveRoots(before, epoch, moment, services);
  const after = await services.store.load();
  expect(after.rootCaCert).toBe(isStored ? keys.rootCa.certificatePem : before.rootCaCert);
  expect(after.tmpCaCert).toBe(keys.tmpCa.certificatePem);
  const isRenewed = keyring.epochs.map(({ rootCa }) => certificateEnd(rootCa.certificatePem) > end);
  expect(isRenewed).toEqual([epoch === 0, epoch === 1]);
});

it.each([
  [0, 'start', false, true],
  [0, 'start', true, false],
  [0, 'running', false, false],
  [1, 'start', false, false],
] as const)(
  'without a name, epoch %i at %s with attest_rpc_cert %s is served with the stored certificate: %s',
  async (epoch, moment, attestRpcCert, isServed) => {
    const services = await storing('AB');
    services.config.attestRpcCert = attestRpcCert;
    const stored = await services.store.load();
    for (const rpcDomain of [null, '']) {
      const outcome = serveRoots({ ...stored, rpcDomain }, epoch, moment, services);
      if (isServed) expect((await outcome).rpcCert).toBe(stored.rpcCert);
      else await expect(outcome).rejects.toThrow('rpc-domain is missing');
    }
  },
);

it('names the file of a damaged root', async () => {
  const stored = await (await storing('AB')).store.load();
  const earlierRoots = [{ ...storedRoot(rootOf('A')), rootCaKey: '' }];
  expect(() => loadRoots({ ...stored, earlierRoots })).toThrow(/^epochs\/0\/root-ca.key/);
  expect(() => loadRoots({ ...stored, rootCaKey: '' })).toThrow(/^root-ca.key/);
});

it('the first root is never replaced or removed, and there are at most 1,000', async () => {
  const [stored, root] = [await (await storing('A')).store.load(), storedRoot(rootOf('B'))];
  expect(() => withRoot(stored, 0, root)).toThrow('cannot be added');
  expect(() => withoutRoot(stored, 0)).toThrow('not the newest of several');
  const upTo = (epoch: number) => ({ ...stored, earlierRoots: Array.from({ length: epoch }, () => root) });
  expect(withRoot(upTo(998), 999, root).earlierRoots).toHaveLength(999);
  expect(() => withRoot(upTo(999), 1000, root)).toThrow('cannot be added');
});

it('does not take the evidence of other keys for that of the newest root', async () => {
  const [stored, other] = [await (await storing('A')).store.load(), await (await storing('X')).store.load()];
  expect(Buffer.from(newestRoot(stored).attestation ?? []).toString()).toBe('A');
  expect(newestRoot({ ...stored, bootstrapInfo: other.bootstrapInfo })).not.toHaveProperty('attestation');
});
