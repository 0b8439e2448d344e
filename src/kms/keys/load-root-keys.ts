import { KeyMaterialError } from '../../lib/crypto/key-error.ts';
import { p256KeyFromPem } from '../../lib/crypto/p256-pem.ts';
import { K256Key } from '../../lib/crypto/sign-message.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { loadCertificateAuthority } from '../../lib/x509/certificate-authority.ts';
import { parseBootstrapInfo } from './bootstrap-info.ts';
import type { StoredKeySet, StoredRoot } from './key-store.ts';
import type { RootEpoch, RootKeys } from './root-keys.ts';
import type { PublicRoots } from './keyring.ts';

/**
 * Loads the keys of a stored set and checks each against its certificate. The root is the newest.
 * @throws KeyStoreError STORE_MALFORMED naming the file
 */
export function loadRootKeys(stored: StoredKeySet): RootKeys {
  const tmpCaKey = readable('tmp-ca.key', () => p256KeyFromPem(stored.tmpCaKey));
  const root = loadRoot(stored, '');
  assertMadeTogether(root, stored.bootstrapInfo);
  return {
    ...root,
    tmpCaKey,
    rpcKey: readable('rpc.key', () => p256KeyFromPem(stored.rpcKey)),
    tmpCa: readable('tmp-ca.crt', () => loadCertificateAuthority(stored.tmpCaCert, tmpCaKey)),
  };
}

/** The roots before the newest, from epoch 0 on. @throws KeyStoreError STORE_MALFORMED naming the file */
export function loadEarlierRoots({ earlierRoots }: StoredKeySet): readonly RootEpoch[] {
  return earlierRoots.map((root, epoch) => loadRoot(root, `epochs/${epoch}/`));
}

export function loadRoot({ rootCaKey, rootCaCert, rootK256Key, attestation }: StoredRoot, folder: string): RootEpoch {
  const key = readable(`${folder}root-ca.key`, () => p256KeyFromPem(rootCaKey));
  return {
    rootCaKey: key,
    k256: readable(`${folder}root-k256.key`, () => new K256Key(rootK256Key)),
    rootCa: readable(`${folder}root-ca.crt`, () => loadCertificateAuthority(rootCaCert, key)),
    attestation,
  };
}

/**
 * Rejects a mix of two backups, which would change every derived key. Only `bootstrap-info.json` records which two root
 * keys belong together; if it names neither, it is left over from other keys and is ignored.
 */
export function assertMadeTogether({ rootCaKey, k256 }: PublicRoots, bootstrapInfo: string | null): void {
  const made = bootstrapInfo === null ? null : parseBootstrapInfo(bootstrapInfo);
  if (made === null) return;
  const same = [
    Buffer.from(made.caPublicKey).equals(rootCaKey.spki),
    Buffer.from(made.k256PublicKey).equals(k256.publicKey),
  ];
  if (same[0] === same[1]) return;
  throw new KeyStoreError(
    'STORE_MALFORMED',
    `${same[0] ? 'root-k256.key' : 'root-ca.key'} is of another root than the rest, by bootstrap-info.json: restore the whole directory`,
  );
}

function readable<T>(file: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    const isMalformed =
      cause instanceof KeyMaterialError || cause instanceof VerificationError || cause instanceof ConfigError;
    throw isMalformed ? new KeyStoreError('STORE_MALFORMED', `${file} is not usable`, { cause }) : cause;
  }
}
