import { createHash } from 'node:crypto';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { parseAnchor } from '../certificate-memory.ts';
import { amdProductOfRoot } from './amd-roots.ts';
import { nvidiaRoots } from './nvidia-roots.ts';
import { vendorRoots } from './vendor-roots.ts';
import { NO_SNP_ROOTS, type TrustRoots } from '../trust-roots.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { readCertificateFile } from '../../lib/x509/certificate-file.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

/** Technologies with roots of their own. GPUs are evidence beside that of a machine. */
type Technology = keyof TrustRoots | 'gpu';

/**
 * Technologies a root can belong to, by its key: Intel and development vTPMs use P-256, AWS, NVIDIA and development
 * SEV-SNP P-384, Google and AMD RSA.
 */
const TECHNOLOGIES: Readonly<Record<string, readonly Technology[]>> = {
  prime256v1: ['tdx', 'gcpTpm'],
  secp384r1: ['nitroEnclave', 'nitroTpm', 'sevSnp', 'gpu'],
  rsa: ['gcpTpm', 'sevSnp'],
};
const VENDORS: Readonly<Record<Technology, string>> = {
  tdx: 'Intel',
  nitroEnclave: 'AWS',
  nitroTpm: 'AWS',
  gcpTpm: 'Google',
  sevSnp: 'AMD',
  gpu: 'NVIDIA',
};

/** Combinations of anchors tried for one piece of evidence. */
const MAX_CANDIDATES = 64;

let decoded: TrustRoots | undefined;
/** Shared, so never hand these to a caller of the library. */
const ownRoots = (): TrustRoots => (decoded ??= vendorRoots());

/** A trust anchor the evidence needs. */
export interface NeededAnchor {
  readonly technology: keyof TrustRoots;
  /** Certificates that lead to it, DER; their issuers' names hint at the anchor. @throws VerificationError */
  certificates(): readonly Uint8Array[];
}

/** An explicit root and the technologies it can belong to. */
export interface ExplicitRoot {
  readonly root: Certificate;
  readonly technologies: readonly Technology[];
}

/**
 * Reads one root certificate, PEM or DER, alone or with the one intermediate that AMD's `cert_chain` has beside it.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function readRoot(file: Uint8Array, path: string): Certificate {
  try {
    const { certificates } = readCertificateFile(file);
    const issuedAll = ({ subjectRaw }: Certificate): boolean =>
      certificates.every(({ issuerRaw }) => equalBytes(issuerRaw, subjectRaw));
    const [root, ...others] = certificates.length === 2 ? certificates.filter(issuedAll) : certificates;
    if (root === undefined || others.length > 0)
      throw new VerifyInputError('INPUT_UNREADABLE', `it has ${certificates.length} certificates`);
    return parseAnchor(root.raw);
  } catch (cause) {
    if (cause instanceof DstackError)
      throw new VerifyInputError('INPUT_UNREADABLE', `${path} is not one certificate in PEM or DER`, { cause });
    throw cause;
  }
}

/**
 * Finds the technologies each root can belong to.
 * @throws VerifyInputError INPUT_UNREADABLE for a root with a key no vendor uses
 */
export function assignRoots(roots: readonly Certificate[]): ExplicitRoot[] {
  return roots.map((root) => {
    if (amdProductOfRoot(root) !== null) return { root, technologies: ['sevSnp'] };
    const technologies = TECHNOLOGIES[keyKind(root) ?? ''];
    if (technologies === undefined)
      throw new VerifyInputError('INPUT_UNREADABLE', 'a root certificate has neither a P-256, a P-384 nor an RSA key');
    return { root, technologies };
  });
}

/** One warning per root that replaces a vendor's. */
export function replacementWarnings(explicit: readonly ExplicitRoot[]): string[] {
  return explicit
    .filter(({ root }) => amdProductOfRoot(root) === null)
    .map(({ root, technologies }) => {
      const fingerprint = createHash('sha256').update(root.raw).digest('hex');
      const vendors = [...new Set(technologies.map((technology) => VENDORS[technology]))].join(' or ');
      return `WARNING: ${vendors}'s root is replaced by --root ${fingerprint}: evidence need not come from ${vendors} hardware`;
    });
}

/**
 * Combinations of anchors to try, most promising first. For each anchor the evidence needs, every explicit root that
 * fits is tried; first those whose name the evidence's certificates give as issuer. Without a fitting one the vendor's
 * root is used.
 */
export function candidateRoots(needed: readonly NeededAnchor[], explicit: readonly ExplicitRoot[]): TrustRoots[] {
  let sets: TrustRoots[] = [ownRoots()];
  for (const anchor of needed) {
    const roots = rootsFor(anchor, explicit);
    if (roots.length > 0) sets = sets.flatMap((set) => roots.map((root) => withRoot(set, anchor.technology, root)));
  }
  return sets.slice(0, MAX_CANDIDATES);
}

/**
 * One of AMD's own roots serves its product line. Any other is used for every line: only its name tells which one it
 * belongs to, and names prove nothing.
 */
function withRoot(set: TrustRoots, technology: keyof TrustRoots, root: Certificate): TrustRoots {
  const { raw } = root;
  if (technology !== 'sevSnp') return { ...set, [technology]: raw };
  const product = amdProductOfRoot(root);
  return {
    ...set,
    sevSnp: product === null ? { Genoa: raw, Milan: raw, Turin: raw } : { ...NO_SNP_ROOTS, [product]: raw },
  };
}

/** True if each anchor that the evidence needs is the vendor's own. Under any other, it need not come from hardware. */
export function areVendorRoots(used: TrustRoots, needed: readonly NeededAnchor[]): boolean {
  const own = ownRoots();
  return needed.every(({ technology }) => {
    if (technology === 'nitroTpm') return equalBytes(used.nitroTpm ?? own.nitroEnclave, own.nitroEnclave);
    if (technology !== 'sevSnp') return equalBytes(used[technology], own[technology]);
    const isAmds = (root: Uint8Array): boolean =>
      Object.values(own.sevSnp).some((amds) => amds !== null && equalBytes(root, amds)) ||
      amdProductOfRoot(parseAnchor(root)) !== null;
    return Object.values(used.sevSnp).every((root) => root === null || isAmds(root));
  });
}

/** DER of the explicit roots that can certify GPUs or their firmware and are no vendor's. */
export function foreignGpuRoots(explicit: readonly ExplicitRoot[]): readonly Uint8Array[] {
  const given = explicitRootsOf('gpu', explicit).map(({ raw }) => raw);
  if (given.length === 0) return given;
  const { device, reference } = nvidiaRoots();
  const known = [device, reference, vendorRoots().nitroEnclave];
  return given.filter((root) => !known.some((other) => equalBytes(root, other)));
}

/** DER of the anchors for TDX and SGX evidence: the explicit ones, or Intel's. */
export function tdxRoots(explicit: readonly ExplicitRoot[]): readonly Uint8Array[] {
  const roots = explicitRootsOf('tdx', explicit);
  return roots.length > 0 ? roots.map(({ raw }) => raw) : [vendorRoots().tdx];
}

/** The explicit roots that can belong to a technology. */
export function explicitRootsOf(technology: Technology, explicit: readonly ExplicitRoot[]): readonly Certificate[] {
  return explicit.filter(({ technologies }) => technologies.includes(technology)).map(({ root }) => root);
}

function rootsFor(
  { technology, certificates }: NeededAnchor,
  explicit: readonly ExplicitRoot[],
): readonly Certificate[] {
  const roots = explicitRootsOf(technology, explicit);
  if (roots.length < 2) return roots;
  const issuers = issuersOf(certificates);
  const isNamed = (root: Certificate): boolean => issuers.some((issuer) => equalBytes(issuer, root.subjectRaw));
  return [...roots.filter(isNamed), ...roots.filter((root) => !isNamed(root))];
}

/** None for malformed evidence: verification says what is wrong with it, however many roots there are. */
function issuersOf(certificates: NeededAnchor['certificates']): readonly Uint8Array[] {
  return orNull(DstackError, () => certificates().map((der) => parseCertificate(der).issuerRaw)) ?? [];
}

/** `rsa`, or the curve as node names it; null for a key that cannot be used. */
function keyKind(root: Certificate): string | null {
  const key = orNull(DstackError, () => publicKeyOf(root, 'ec-or-rsa'));
  return key?.asymmetricKeyType === 'rsa' ? 'rsa' : (key?.asymmetricKeyDetails?.namedCurve ?? null);
}
