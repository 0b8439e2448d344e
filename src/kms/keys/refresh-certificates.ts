import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { type CertificateAuthority, loadCertificateAuthority } from '../../lib/x509/certificate-authority.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueRootCa, issueTempCa } from '../../lib/x509/profiles.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import type { CertificateFile, KeyStore } from './key-store.ts';
import type { PublicRoots } from './keyring.ts';
import type { RootKeys } from './root-keys.ts';
import { listedRoots, makeRpcCertificate, type RpcCertificateRequest } from './rpc-certificate.ts';

/** A CA certificate is renewed when it has no more than a year left. */
const RENEW_BEFORE_SECONDS = 365 * 86_400;

export interface RefreshOptions extends Pick<RpcCertificateRequest, 'domain' | 'altNames' | 'evidence' | 'now'> {
  readonly store: Pick<KeyStore, 'replaceCertificate'>;
  /** The roots before that of the keys, from epoch 0 on. */
  readonly earlier?: readonly PublicRoots[];
}

export interface RefreshedCertificates {
  readonly keys: RootKeys;
  /** PEM. */
  readonly rpcCert: string;
  /** Certificates that could not be written, e.g. on a full disk; they exist in memory only. */
  readonly unwritten: readonly UnwrittenCertificate[];
}

export interface UnwrittenCertificate {
  readonly file: CertificateFile;
  readonly error: KeyStoreError;
}

/**
 * Renews the certificates when a KMS starts: the TLS certificate always, with fresh evidence, CA certificates only when
 * they end within a year. Keys never change (notes/kms.md section 9). A certificate that cannot be written to disk does
 * not keep the KMS from serving.
 * @throws EvidenceSourceError
 */
export async function refreshCertificates(
  keys: RootKeys,
  { store, domain, altNames = [], earlier = [], evidence, now }: RefreshOptions,
): Promise<RefreshedCertificates> {
  const validity = defaultValidity(now);
  const unwritten: UnwrittenCertificate[] = [];
  const write = async (file: CertificateFile, pem: string): Promise<void> => {
    try {
      await store.replaceCertificate(file, pem);
    } catch (error) {
      if (!(error instanceof KeyStoreError)) throw error;
      unwritten.push({ file, error });
    }
  };
  const renewed = async (
    ca: CertificateAuthority,
    file: CertificateFile,
    issue: typeof issueRootCa,
  ): Promise<CertificateAuthority> => {
    if (certificateEnd(ca.certificatePem) > now + RENEW_BEFORE_SECONDS) return ca;
    const pem = certificatePem(issue(ca.key, validity));
    await write(file, pem);
    return loadCertificateAuthority(pem, ca.key);
  };
  const [key, roots] = [keys.rpcKey, listedRoots([...earlier, keys])];
  const rpcCert = await makeRpcCertificate({ domain, altNames, key, rootCa: keys.rootCa, roots, evidence, now });
  const rootCa = await renewed(keys.rootCa, 'root-ca.crt', issueRootCa);
  const tmpCa = await renewed(keys.tmpCa, 'tmp-ca.crt', issueTempCa);
  await write('rpc.crt', rpcCert);
  return { keys: { ...keys, rootCa, tmpCa }, rpcCert, unwritten };
}
