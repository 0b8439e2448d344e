import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { StoredKeySet, StoredRoot } from '../keys/key-store.ts';
import { loadRoot } from '../keys/load-root-keys.ts';
import { listedRoots, makeRpcCertificate } from '../keys/rpc-certificate.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueTempCa } from '../../lib/x509/profiles.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import type { DurableFiles } from '../../lib/files/durable-files.ts';
import { whyUnwritable } from '../../lib/files/why-unwritable.ts';
import { entriesOf, readOptionalText, readSecretFile, type Repairs } from './key-files.ts';

/**
 * What a KMS with a keyring keeps in `core.cert_dir`. No derived key depends on it. Only `rpc.key` lies beside the roots,
 * since a server with that key passes for this KMS.
 */
type TlsFiles = Pick<StoredKeySet, 'tmpCaKey' | 'tmpCaCert' | 'rpcKey' | 'rpcCert'>;
type Pair = readonly [key: string, certificate: string];

export interface KeyDirectories {
  readonly keyringDir: string;
  readonly certDir: string;
}

export interface TlsFileOptions {
  /** The name of this KMS; "" if it is not configured. */
  readonly domain: string;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly warn: Repairs;
}

/** Reads the files, and makes the missing ones again: the directory need not be on persistent storage. */
export async function loadTlsFiles(
  { keyringDir, certDir: directory }: KeyDirectories,
  root: StoredRoot,
  files: DurableFiles,
  { domain, clock, warn }: TlsFileOptions,
): Promise<TlsFiles> {
  const load = async (name: string, home: string, issue: (key: P256Key) => string | Promise<string>): Promise<Pair> => {
    // A key directory may have both keys beside their certificates, as that of upstream dstack does.
    const folder = (await entriesOf(directory)).includes(`${name}.key`) ? directory : home;
    const keyFile = join(folder, `${name}.key`);
    const pem = (await entriesOf(folder)).includes(`${name}.key`) ? String(await readSecretFile(keyFile, warn)) : null;
    const certificate = await readOptionalText(directory, `${name}.crt`);
    if (pem !== null && certificate !== null) return [pem, certificate];
    const key = pem === null ? randomP256Key(randomBytes) : p256KeyFromPem(pem);
    const pair = [p256KeyToPem(key), await issue(key)] as const;
    if (warn === null) return pair;
    await files.replace(join(directory, `${name}.crt`), pair[1], 0o644);
    // A keyring may be read-only. The key then lasts only as long as this process.
    if (pem === null && (await whyUnwritable(folder)) === null) await files.replace(keyFile, pair[0], 0o600);
    return pair;
  };
  const [tmpCaKey, tmpCaCert] = await load('tmp-ca', directory, (key) =>
    certificatePem(issueTempCa(key, defaultValidity(clock()))),
  );
  const [rpcKey, rpcCert] = await load('rpc', keyringDir, (key) => {
    if (domain === '')
      throw new KeyStoreError(
        'STORE_INCOMPLETE',
        `${directory} has no rpc-domain: set core.onboard.auto_bootstrap_domain to the name of this KMS`,
      );
    const first = loadRoot(root, '');
    // Every start replaces this certificate by one with evidence before it serves.
    return makeRpcCertificate({
      domain,
      key,
      rootCa: first.rootCa,
      roots: listedRoots([first]),
      evidence: null,
      now: clock(),
    });
  });
  return { tmpCaKey, tmpCaCert, rpcKey, rpcCert };
}

/** Each key follows its certificate, so that a crash never leaves a new key beside an old certificate. */
export async function writeTlsFiles(
  { keyringDir, certDir }: KeyDirectories,
  keys: TlsFiles,
  files: DurableFiles,
): Promise<void> {
  await files.replace(join(certDir, 'tmp-ca.crt'), keys.tmpCaCert, 0o644);
  await files.replace(join(certDir, 'tmp-ca.key'), keys.tmpCaKey, 0o600);
  await files.replace(join(certDir, 'rpc.crt'), keys.rpcCert, 0o644);
  await files.replace(join(keyringDir, 'rpc.key'), keys.rpcKey, 0o600);
}
