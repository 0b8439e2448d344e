import { perObject } from '../../lib/async/per-object.ts';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../lib/crypto/p256-pem.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { Log } from '../../lib/log/log.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueKmsRpc } from '../../lib/x509/profiles.ts';
import { issueRootLinks } from '../../lib/x509/root-links.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import type { CertificateFile, KeyStore, StoredKeySet } from '../keys/key-store.ts';
import { Keyring } from '../keys/keyring.ts';
import { loadRoot, loadRootKeys } from '../keys/load-root-keys.ts';
import type { OwnEvidence } from '../self/own-evidence.ts';
import { type RefreshedCertificates, refreshCertificates } from '../keys/refresh-certificates.ts';
import type { RootEpoch, RootKeys } from '../keys/root-keys.ts';
import { attestationIn, listedRoots } from '../keys/rpc-certificate.ts';
import { allRoots, asNewest } from '../keys/stored-roots.ts';

/** What a KMS serves with while one root is current. Immutable: a call never sees two roots. */
export interface ServedRoots {
  readonly keyring: Keyring;
  /** With the current root. */
  readonly keys: RootKeys;
  /** PEM. */
  readonly rpcCert: string;
  /** See `issueRootLinks`. */
  readonly links: readonly string[];
  /** With the current root in the place of the newest. */
  readonly stored: StoredKeySet;
}

export interface RootServices {
  readonly config: {
    readonly attestRpcCert: boolean;
    readonly onboard: { readonly autoBootstrapDomain: string };
    readonly rpc: { readonly altNames: readonly string[] };
  };
  readonly store: KeyStore;
  readonly evidence: OwnEvidence;
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/** The roots from epoch 0 on. @throws KeyStoreError STORE_MALFORMED naming the file */
export function loadRoots(stored: StoredKeySet): readonly RootEpoch[] {
  const newest = stored.earlierRoots.length;
  return allRoots(stored).map((root, epoch) => loadRoot(root, epoch === newest ? '' : `epochs/${epoch}/`));
}

/**
 * Prepares all that a KMS needs to serve root `epoch`: the keyring, renewed certificates, and the link certificates
 * from earlier roots. If the renewal fails, the stored certificates are used, but only at the start, for epoch 0, and
 * without `attest_rpc_cert` (notes/kms.md section 9).
 * @throws KeyStoreError, EvidenceSourceError
 */
export async function serveRoots(
  all: StoredKeySet,
  epoch: number,
  moment: 'start' | 'running',
  services: RootServices,
): Promise<ServedRoots> {
  const { config, clock, log } = services;
  const earlier = all.earlierRoots[epoch];
  const isNewest = earlier === undefined;
  const stored = isNewest ? all : { ...all, ...asNewest(earlier) };
  const loaded = withTlsKey(loadRootKeys(stored), epoch, services);
  // `root-ca.crt` belongs to the newest root on the disk. It is rewritten only at the start, because a running KMS may
  // be adding or discarding a root at the same time.
  const mayWriteRootFile = moment === 'start' && isNewest;
  const choosePemToWrite: PemChooser = (file, renewedPem, domain) => {
    // The TLS key of a later root is never stored, so `rpc.crt` goes on certifying the stored key.
    if (file === 'rpc.crt' && epoch > 0) return rpcCertUnderFirstRoot(all, domain, clock());
    return file === 'root-ca.crt' && !mayWriteRootFile ? null : renewedPem;
  };
  const held = loadRoots(all);
  const renewal = renewAndStoreCertificates(loaded, held.slice(0, epoch), stored.rpcDomain, choosePemToWrite, services);
  const { keys, rpcCert } = await renewal.catch((error: unknown) => {
    const mayUseStored = !config.attestRpcCert && moment === 'start' && epoch === 0;
    if (!mayUseStored) throw error;
    log.warn({ error: messageChain(error) }, 'certificates could not be renewed; the stored ones stay in use');
    return { keys: loaded, rpcCert: stored.rpcCert };
  });
  const roots = held.map((root, at) => (at === epoch ? { ...root, rootCa: keys.rootCa } : root));
  const authorities = roots.slice(0, epoch + 1).map(({ rootCa }) => rootCa);
  const links = issueRootLinks(authorities, defaultValidity(clock()));
  return { keyring: new Keyring(roots, epoch), keys, rpcCert, links, stored };
}

/** The TLS key of each later root. It lasts while the store is open, so that a renewed certificate is for the same key. */
const tlsKeys = perObject<KeyStore, Map<string, P256Key>>(() => new Map());

/**
 * Returns the keys with the TLS key to use under root `epoch`. Epoch 0 keeps the stored `rpc.key`, which upstream's KMS
 * needs. That file lies beside the roots and leaks with them, so each later root gets a random key that is never
 * stored.
 */
function withTlsKey(keys: RootKeys, epoch: number, { store, random }: RootServices): RootKeys {
  if (epoch === 0) return keys;
  const root = hex(keys.k256.publicKey);
  const rpcKey = tlsKeys(store).get(root) ?? randomP256Key(random);
  tlsKeys(store).set(root, rpcKey);
  return { ...keys, rpcKey };
}

/**
 * Issues the certificate that is stored as `rpc.crt` while a later root is served. In it, the first root certifies the
 * stored `rpc.key`. The next start reads from it whether the clock was set back, and which application a thief of
 * `rpc.key` could pose as.
 */
function rpcCertUnderFirstRoot(all: StoredKeySet, domain: string, now: number): string {
  const first = loadRoot(all.earlierRoots[0] ?? all, 'epochs/0/');
  const attestation = attestationIn(all.rpcCert);
  const { spki } = p256KeyFromPem(all.rpcKey);
  const certificate = { domain, spki, attestation, roots: listedRoots([first]), validity: defaultValidity(now) };
  return certificatePem(issueKmsRpc(certificate, first.rootCa));
}

/**
 * Chooses the PEM to write to `file` when its certificate is renewed: the renewed one, another one, or null to leave
 * the file as it is.
 */
type PemChooser = (file: CertificateFile, renewedPem: string, domain: string) => string | null;

/**
 * Renews the certificates of a root, and writes to each file what `choosePemToWrite` returns. A failed write is only
 * logged, and the renewed certificate is served all the same.
 */
async function renewAndStoreCertificates(
  keys: RootKeys,
  earlier: readonly RootEpoch[],
  storedDomain: string | null,
  choosePemToWrite: PemChooser,
  { config, store, evidence, clock, log }: RootServices,
): Promise<RefreshedCertificates> {
  const domain = config.onboard.autoBootstrapDomain || storedDomain;
  if (domain === null || domain === '')
    throw new KeyStoreError(
      'STORE_MALFORMED',
      'rpc-domain is missing: write the host name of this KMS into that file in the key directory',
    );
  const refreshed = await refreshCertificates(keys, {
    store: {
      /** Writes the PEM that is chosen for this file, which need not be the renewed one. null means no write. */
      async replaceCertificate(file, renewedPem) {
        const pemToWrite = choosePemToWrite(file, renewedPem, domain);
        if (pemToWrite !== null) await store.replaceCertificate(file, pemToWrite);
      },
    },
    domain,
    altNames: config.rpc.altNames,
    earlier,
    evidence: config.attestRpcCert ? evidence : null,
    now: clock(),
  });
  for (const { file, error } of refreshed.unwritten)
    log.warn(
      { file, error: messageChain(error) },
      'a new certificate could not be written to the key directory; it is served from memory',
    );
  return refreshed;
}
