import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { type P256Key, p256ChildKey, randomP256Key } from '../lib/crypto/p256.ts';
import { p256KeyToPem } from '../lib/crypto/p256-pem.ts';
import { certificateReportData } from '../lib/crypto/report-data.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { withContext } from '../lib/errors/with-context.ts';
import { LAST_SECOND } from '../lib/x509/validity.ts';
import type { CertificateRequest, CertSigner, SignedChain, WantedCertificate } from '../client/cert-signer.ts';
import { type Prove, proofForCertificate } from '../client/prove.ts';

/** A key with its certificate chain, as returned by GetTlsKey and Tappd.DeriveKey. */
export interface TlsKey extends SignedChain {
  /** PKCS#8 PEM, P-256. */
  readonly key: string;
}

export interface TlsKeys {
  /** A new random key. @throws ServiceError INVALID_ARGUMENT, and as the signer */
  fresh(wanted: WantedCertificate, options?: EvidenceOptions): Promise<TlsKey>;
  /** The key derived for `path`, the same at every call (spec/key-release.md section 4.1). It never gets a proof. */
  derived(path: string, wanted: WantedCertificate, options?: EvidenceOptions): Promise<TlsKey>;
}

export interface TlsKeysOptions {
  readonly evidence: EvidenceSource;
  readonly signer: CertSigner;
  /** The application's secp256k1 key, 32 bytes, from which keys are derived. */
  readonly k256Key: Uint8Array;
  readonly random: (length: number) => Uint8Array;
  /** Missing where no certificate is to get keys from a KMS. */
  readonly proofs?: { readonly prove: Prove; readonly clock: () => number };
}

const MAX_SUBJECT = 1024;
const MAX_ALT_NAMES = 256;
const MAX_ALT_NAME = 255;

export function createTlsKeys({ evidence, signer, k256Key, random, proofs }: TlsKeysOptions): TlsKeys {
  const certified = async (
    key: P256Key,
    wanted: WantedCertificate & Pick<CertificateRequest, 'proof'>,
    options?: EvidenceOptions,
  ): Promise<TlsKey> => {
    const attest = async (): ReturnType<EvidenceSource['attest']> => {
      try {
        return await evidence.attest(certificateReportData(key.spki), options);
      } catch (error) {
        throw withContext(error, 'Failed to get certificate attestation');
      }
    };
    return {
      key: p256KeyToPem(key),
      ...(await signer.sign({ ...wanted, key, attest }, options?.signal)),
    };
  };
  return {
    async fresh(wanted, options) {
      checkWanted(wanted);
      const key = randomP256Key(random);
      const proof = proofs ? await proofForCertificate(key, wanted, proofs.prove, proofs.clock()) : null;
      return certified(key, { ...wanted, proof }, options);
    },
    async derived(path, wanted, options) {
      checkWanted(wanted);
      return certified(p256ChildKey(k256Key, [Buffer.from(path, 'utf8')]), wanted, options);
    },
  };
}

/** @throws ServiceError INVALID_ARGUMENT naming the field */
function checkWanted({ subject, altNames, notBefore, notAfter }: WantedCertificate): void {
  if (notBefore !== null && notAfter !== null && notBefore >= notAfter)
    throw invalidArgument('not_before must be earlier than not_after');
  for (const [name, time] of [
    ['not_before', notBefore],
    ['not_after', notAfter],
  ] as const) {
    if (time !== null && time > LAST_SECOND) throw invalidArgument(`${name} is after the year 9999`);
  }
  if (Buffer.byteLength(subject) > MAX_SUBJECT) throw invalidArgument(`subject is longer than ${MAX_SUBJECT} bytes`);
  if (altNames.length > MAX_ALT_NAMES) throw invalidArgument(`more than ${MAX_ALT_NAMES} alt_names`);
  if (altNames.some((name) => Buffer.byteLength(name) > MAX_ALT_NAME))
    throw invalidArgument(`an entry of alt_names is longer than ${MAX_ALT_NAME} bytes`);
}
