import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.js';
import { p256KeyFromPem, p256KeyToPem } from '../../lib/crypto/p256-pem.js';
import { KeyStoreError } from '../../lib/errors/key-store-error.js';
import type { StoredKeySet, StoredRoot } from '../keys/key-store.js';
import { loadRoot } from '../keys/load-root-keys.js';
import { listedRoots, makeRpcCertificate } from '../keys/rpc-certificate.js';
import { certificatePem } from '../../lib/x509/pem.js';
import { issueTempCa } from '../../lib/x509/profiles.js';
import { defaultValidity } from '../../lib/x509/validity.js';
import type { DurableFiles } from '../../lib/files/durable-files.js';
import { entriesOf, readOptionalText, readSecretFile, type Repairs } from './key-files.js';

/** What a KMS with a keyring keeps in `core.cert_dir`. No derived key depends on it. */
type TlsFiles = Pick<StoredKeySet, 'tmpCaKey' | 'tmpCaCert' | 'rpcKey' | 'rpcCert'>;
type Pair = readonly [key: string, certificate: string];

export interface TlsFileOptions {
  /** The name of this KMS; "" if it is not configured. */
  readonly domain: string;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly warn: Repairs;
}

/** Reads the files, and makes the missing ones again: the directory need not be on persistent storage. */
export async function loadTlsFiles(
  directory: string,
  root: StoredRoot,
  files: DurableFiles,
  { domain, clock, warn }: TlsFileOptions,
): Promise<TlsFiles> {
  const present = await entriesOf(directory);
  const load = async (name: string, issue: (key: P256Key) => string | Promise<string>): Promise<Pair> => {
    const pem = present.includes(`${name}.key`)
      ? String(await readSecretFile(join(directory, `${name}.key`), warn))
      : null;
    const certificate = await readOptionalText(directory, `${name}.crt`);
    if (pem !== null && certificate !== null) return [pem, certificate];
    const key = pem === null ? randomP256Key(randomBytes) : p256KeyFromPem(pem);
    const pair = [p256KeyToPem(key), await issue(key)] as const;
    if (warn !== null) await writePair(join(directory, name), pair, files);
    return pair;
  };
  const [tmpCaKey, tmpCaCert] = await load('tmp-ca', (key) =>
    certificatePem(issueTempCa(key, defaultValidity(clock()))),
  );
  const [rpcKey, rpcCert] = await load('rpc', (key) => {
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

export async function writeTlsFiles(directory: string, keys: TlsFiles, files: DurableFiles): Promise<void> {
  await writePair(join(directory, 'tmp-ca'), [keys.tmpCaKey, keys.tmpCaCert], files);
  await writePair(join(directory, 'rpc'), [keys.rpcKey, keys.rpcCert], files);
}

/** The key comes last, so that a crash never leaves a new key beside an old certificate. */
async function writePair(stem: string, [key, certificate]: Pair, files: DurableFiles): Promise<void> {
  await files.replace(`${stem}.crt`, certificate, 0o644);
  await files.replace(`${stem}.key`, key, 0o600);
}
