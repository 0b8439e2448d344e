import { expect, it, vi } from 'vitest';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { loadRoots } from '../../../src/kms/epochs/served-roots.ts';
import { certifiedRoot } from '../../../src/kms/roots/generate-keys.ts';
import { storedRoot } from '../../../src/kms/keys/stored-roots.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { certificateEnd } from '../../../src/lib/x509/certificate-end.ts';
import { hashOf, holding, lettersOf, registryOf, rootOf } from '../../support/kms/held-roots.ts';

type Kms = Awaited<ReturnType<typeof holding>>;
const DAY = 86_400;
const activate = (registry: string) => (kms: Kms) => kms.live.activate(registryOf(registry));
const add = (epoch: number, letter: string) => (kms: Kms) => kms.live.add(epoch, rootOf(letter));
const discard = (epoch: number) => (kms: Kms) => kms.live.discard(epoch);
const returnTo = (epoch: number) => (kms: Kms) => kms.live.returnTo(epoch);

it.each<[held: string, served: string, after: string, change: (kms: Kms) => Promise<void>, refusal?: string]>([
  ['A|B', '', 'AB', activate('AB')],
  ['A|X', '', 'A|X', activate('AB')],
  ['AB', 'AB', 'AB', activate('A')],
  ['A|X', 'A|B', 'A|X', activate('AX'), 'second key'],
  ['A|BC', 'ABC', 'A|BC', activate('AB'), 'went back'],
  ['AB', 'A|B', 'A|B', returnTo(0)],
  ['A|BC', '', 'A|BC', returnTo(1)],
  ['AB', 'AB', 'AB|C', add(2, 'C')],
  ['A|B', '', 'A|X', add(1, 'X')],
  ['A|X', 'A|B', 'A|B', add(1, 'B')],
  ['AB', '', 'AB', add(1, 'X'), 'cannot be replaced'],
  ['A|B', 'A|B', 'A|B', add(1, 'X'), 'second key'],
  ['A', '', 'A', add(2, 'C'), 'cannot be added'],
  ['A|BC', '', 'A|BC', add(1, 'X'), 'cannot be added'],
  ['AB|C', 'AB', 'AB', discard(2)],
  ['A|X', 'A|B', 'A', discard(1)],
  ['A|B', 'A|B', 'A|B', discard(1), 'cannot be discarded'],
  ['AB', '', 'AB', discard(1), 'cannot be discarded'],
  ['A|BC', '', 'A|BC', discard(1), 'not the newest'],
])('holding %s, having served "%s", it ends with %s (%#)', async (held, served, after, change, refusal = undefined) => {
  const kms = await holding(held, served);
  await (refusal === undefined ? change(kms) : expect(change(kms)).rejects.toThrow(refusal));
  expect(kms.holds()).toBe(after);
  expect(lettersOf(loadRoots(await kms.store.load()))).toBe(after.replace('|', ''));
  expect(kms.published.map(({ keyring }) => keyring)).toEqual(after === held ? [] : [kms.live.keyring]);
});

it('records an activation, and goes through with it when the record must wait', async () => {
  const kms = await holding('A|BC');
  await kms.live.activate(registryOf('AB'));
  expect(kms.disk.saved).toMatchObject([{ rootEpoch: 1 }]);
  kms.disk.isFull = true;
  await kms.live.activate(registryOf('ABC'));
  expect(kms.holds()).toBe('ABC');
});

it('brings back only the root with the wanted hash, also from behind a damaged one', async () => {
  const { live, store } = await holding('A|Y');
  const [other, wanted] = [storedRoot(rootOf('X')), storedRoot(rootOf('B'))];
  vi.spyOn(store, 'rootsSetAside').mockResolvedValue([{ ...wanted, rootCaKey: '' }, other, wanted]);
  expect((await live.findSetAside(1, hashOf('AB')))?.k256.publicKey).toEqual(rootOf('B').k256.publicKey);
  expect(await live.findSetAside(1, hashOf('AC'))).toBeUndefined();
});

it('changes nothing once it is closed', async () => {
  const { live, holds } = await holding('A');
  await live.close();
  await expect(live.add(1, rootOf('B'))).rejects.toThrow('stopping');
  expect(holds()).toBe('A');
});

it('renews the TLS certificate alone, until the CAs are about to end', async () => {
  const { live, first, published, time } = await holding('AB');
  time.now += DAY;
  const renewed = await live.renew();
  expect(certificateEnd(renewed.rpcCert)).toBeGreaterThan(certificateEnd(first.rpcCert));
  expect([renewed.keyring, published]).toEqual([first.keyring, []]);
  const end = certificateEnd(first.keys.rootCa.certificatePem);
  time.now = end - DAY;
  const { keyring } = await live.renew();
  expect(certificateEnd(keyring.current.rootCa.certificatePem)).toBeGreaterThan(end);
  // The stored certificate still ends soon, so each renewal issues another.
  time.now += 2;
  await live.renew();
  expect(published.map((roots) => roots.keyring)).toEqual([keyring]);
});

it('renews the temporary CA, although a rotation has brought a younger root', async () => {
  const { live, first, time } = await holding('A');
  const end = certificateEnd(first.keys.tmpCa.certificatePem);
  await live.add(1, certifiedRoot(rootOf('B'), time.now + 1000 * DAY));
  await live.activate(registryOf('AB'));
  time.now = end - DAY;
  expect(certificateEnd((await live.renew()).keys.tmpCa.certificatePem)).toBeGreaterThan(end);
});

it('lets neither an unmarked root nor one that was set aside take the place of a marked root', async () => {
  const { live, store } = await holding('A');
  await live.add(1, { ...rootOf('X'), k256: new K256Key(withLeakMark(rootOf('X').k256.scalar)) });
  await expect(live.add(1, rootOf('B'))).rejects.toThrow('was made after a leak');
  vi.spyOn(store, 'rootsSetAside').mockResolvedValue([storedRoot(rootOf('B'))]);
  expect(await live.findSetAside(1, hashOf('AB'))).toBeUndefined();
});
