import { equalBytes } from '../../lib/encoding/bytes.ts';
import { DerError, readDer, TAG } from '../../lib/encoding/der.ts';
import { orNull } from '../../lib/errors/base.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { EXTENSION_OID } from '../../lib/x509/oids.ts';
import { type VerifiedPath, verifyPath } from '../../lib/x509/path.ts';
import { type CertificateMemory, parseAnchor } from '../certificate-memory.ts';

/** Bits of the first octet of a key usage (RFC 5280 section 4.2.1.3). */
const DIGITAL_SIGNATURE = 0x80;
const KEY_CERT_SIGN = 0x04;

export interface ChainOptions {
  /** DER of the trust anchor; the last certificate of the chain must be the same. */
  readonly root: Uint8Array;
  /** Further trust anchors. */
  readonly extraRoots?: readonly Uint8Array[];
  /** Unix seconds. */
  readonly now: number;
  readonly memory: CertificateMemory;
}

export interface VerifiedChain extends VerifiedPath {
  /** All of them, leaf first, root last. */
  readonly certificates: readonly Certificate[];
}

/**
 * Verifies a chain in which every certificate has its place: each is signed by the next, and the last is the root
 * (notes/gpu-evidence.md section 3.2).
 * @param ders leaf first
 * @throws VerificationError GPU_CHAIN_ROOT_UNKNOWN, GPU_CHAIN_NOT_EXACT, GPU_CHAIN_KEY_USAGE, and those of `verifyPath`
 */
export function verifyChain(ders: readonly Uint8Array[], length: number, options: ChainOptions): VerifiedChain {
  const { now, memory, extraRoots = [] } = options;
  const last = ders.at(-1) ?? new Uint8Array();
  const root = [options.root, ...extraRoots].find((trusted) => equalBytes(last, trusted));
  if (root === undefined)
    throw new VerificationError('GPU_CHAIN_ROOT_UNKNOWN', 'the certificate chain does not end with the trusted root');
  if (ders.length !== length) throw notExact(`${ders.length} certificates instead of ${length}`);
  const anchor = parseAnchor(root);
  const [leaf, ...intermediates] = ders.slice(0, -1).map((der) => memory.parse(der));
  if (leaf === undefined) throw notExact('no certificate below the root');
  const path = verifyPath({ leaf, intermediates, anchor, now, extendedKeyUsage: null, revocation: null, memory });
  if (![leaf, ...intermediates].every((certificate, i) => certificate === path.certificates[i]))
    throw notExact('certificates that do not issue each other in their order');
  path.certificates.forEach((certificate, i) =>
    checkKeyUsage(certificate, i === 0 ? DIGITAL_SIGNATURE : KEY_CERT_SIGN),
  );
  return { leafKey: path.leafKey, certificates: [...path.certificates, anchor], windows: path.windows };
}

function checkKeyUsage({ extensions }: Certificate, bit: number): void {
  const usage = extensions.get(EXTENSION_OID.keyUsage)?.value ?? new Uint8Array();
  const bits = orNull(DerError, () => readDer(usage, TAG.bitString).value[1]) ?? 0;
  if ((bits & bit) !== 0) return;
  throw new VerificationError('GPU_CHAIN_KEY_USAGE', 'a certificate of the chain is not meant for what its key signed');
}

function notExact(detail: string): VerificationError {
  return new VerificationError('GPU_CHAIN_NOT_EXACT', `the certificate chain has ${detail}`);
}
