import { randomBytes, X509Certificate } from 'node:crypto';
import type { CurrentEpochs } from '../../../src/kms/authorization/app-authorizer.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { LiveKeyring } from '../../../src/kms/epochs/live-keyring.ts';
import { NOTHING_SERVED, ServedEpochs } from '../../../src/kms/epochs/served-epochs.ts';
import type { ServedRecord } from '../../../src/kms/keys/stored-epochs.ts';
import { type ServedRoots, serveRoots } from '../../../src/kms/epochs/served-roots.ts';
import { rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import type { RootKeys } from '../../../src/kms/keys/root-keys.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { createMemoryKeyStore } from '../../../src/kms/store/open-key-store.ts';
import { NOW } from '../development-kms.ts';
import { tdx } from './callers.ts';

/** Made once: no test reads its report data, and each quote costs a signature. */
const attestation = await tdx().attest(new Uint8Array(64));
const evidence = { attest: async () => attestation };
const made = new Map<string, RootKeys>();

/** Each letter names a root, and its position is the epoch: `AB` and `AX` are rivals for epoch 1. */
export function rootsOf(letters: string): RootKeys[] {
  return [...letters].map((letter) => {
    const root = made.get(letter) ?? { ...generateRootKeys(randomBytes, NOW), attestation: Buffer.from(letter) };
    made.set(letter, root);
    return root;
  });
}

export const rootOf = (letter: string): RootKeys => rootsOf(letter)[0] as RootKeys;
export const hashOf = (letters: string): string => rootEpochHash(rootsOf(letters));

/** As `rootsOf`, but the root of `epoch` was made after a leak. */
export function afterLeakAt(letters: string, epoch: number): RootKeys[] {
  const k256 = new K256Key(withLeakMark(randomBytes(32)));
  return rootsOf(letters).map((root, at) => (at === epoch ? { ...root, k256 } : root));
}

/** Writes each certificate as two letters: the root that has signed it, and the root whose key it has, or `?`. */
export function signersAndKeys(certificates: readonly string[], letters: string): string {
  const keyOf = (letter: string) => new X509Certificate(rootOf(letter).rootCa.certificatePem).publicKey;
  const describe = (certificate: X509Certificate): string =>
    ([...letters].find((letter) => certificate.verify(keyOf(letter))) ?? '?') +
    ([...letters].find((letter) => certificate.publicKey.equals(keyOf(letter))) ?? '?');
  return certificates.map((pem) => describe(new X509Certificate(pem))).join(' ');
}

/** The reverse of `rootsOf`, with `?` for a root that the KMS made. */
export function lettersOf(roots: readonly Pick<RootKeys, 'k256'>[]): string {
  const letterOf = ({ k256 }: Pick<RootKeys, 'k256'>) =>
    [...made].find(([, root]) => Buffer.from(root.k256.publicKey).equals(k256.publicKey))?.[0] ?? '?';
  return roots.map(letterOf).join('');
}

/** The answer of a policy that registers these roots. Roots after a `|` are registered and not active. */
export function registryOf(letters: string, appEpoch = 0): CurrentEpochs {
  const [active = '', pending = ''] = letters.split('|');
  return {
    rootEpoch: active.length - 1,
    rootEpochHash: hashOf(active),
    latestRootEpoch: active.length + pending.length - 1,
    latestRootEpochHash: hashOf(active + pending),
    appEpoch,
  };
}

/** The record of a KMS that has served these roots. It went back from those after a `|`. */
export function servedOf(letters: string, appEpochs: Record<string, number> = {}) {
  const all = letters.replace('|', '');
  const record = {
    ...NOTHING_SERVED,
    appEpochs: new Map(Object.entries(appEpochs)),
    ...(letters !== '' && {
      rootHashes: [...all].map((_, epoch) => hashOf(all.slice(0, epoch + 1))),
      rootEpoch: registryOf(letters).rootEpoch,
    }),
  };
  const disk = {
    path: 'served-epochs.json' as string | null,
    saved: [] as ServedRecord[],
    isFull: false,
    isReserved: false,
    async save(next: ServedRecord) {
      if (disk.isFull) throw new Error('the disk is full');
      disk.saved.push(structuredClone(next));
    },
    reserve: async () => void (disk.isReserved = true),
    release: async () => void (disk.isReserved = false),
  };
  return { served: new ServedEpochs(record, disk), disk };
}

/** A key store in memory with these roots, and the services that serve them. */
export async function storing(letters: string) {
  const [earlier, newest] = [rootsOf(letters.slice(0, -1)), rootOf(letters.slice(-1))];
  const store = createMemoryKeyStore();
  await store.create(
    await storedKeySet(newest, { domain: 'kms.example', evidence: null, info: null, earlier, now: NOW }),
  );
  const time = { now: NOW };
  const config = { attestRpcCert: false, onboard: { autoBootstrapDomain: '' }, rpc: { altNames: [] } };
  return { config, store, evidence, random: randomBytes, clock: () => time.now, log: SILENT, time };
}

/** The roots of a running KMS. @param held those after a `|` are not active. @param before as in `servedOf` */
export async function holding(held: string, before = '', appEpochs: Record<string, number> = {}) {
  const services = { ...(await storing(held.replace('|', ''))), ...servedOf(before, appEpochs) };
  const stored = await services.store.load();
  const first = await serveRoots(stored, registryOf(held).rootEpoch, 'start', services);
  const published: ServedRoots[] = [];
  const live = new LiveKeyring(stored, first, services, async (next) => void published.push(next));
  const holds = (): string => {
    const [letters, next] = [lettersOf(live.keyring.epochs), live.keyring.currentEpoch + 1];
    return `${letters.slice(0, next)}|${letters.slice(next)}`.replace(/\|$/, '');
  };
  return { ...services, live, first, published, holds };
}

/** The parts of a policy that make it a file, a service or a contract. */
export const asFile = (appEpochs: ReadonlyMap<string, number>) =>
  ({
    epochSource: {
      kind: 'listed',
      appEpochs: () => appEpochs,
      deployable: () => [...appEpochs.keys()],
      leakMarks: () => new Map(),
    },
  }) as const;
export const AS_SERVICE = {
  epochSource: {
    kind: 'asked',
    lookUp: async () => ({ appEpoch: 0 }),
    leakedAppEpoch: async () => undefined,
    nextLeakMarks: async () => ({}),
    unlistedPolicy: () => '',
  },
} as const;
export const asChain = (unconfirmedRoot: () => Promise<CurrentEpochs | undefined>) =>
  ({ epochSource: { kind: 'monotonic', unconfirmedRoot, omitsVersion: async () => true } }) as const;
