import { equalBytes } from '../../lib/encoding/bytes.ts';
import type { SevSnpCode } from '../../lib/errors/codes/sev-snp.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import type { CertificateFile } from '../../lib/x509/certificate-file.ts';
import { type RevocationList, serialKey } from '../../lib/x509/crl.ts';
import { isP384Key, isP384Signature } from '../../lib/x509/p384-signature.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { earliestEnd } from '../../lib/x509/time-window.ts';
import type { CertificateMemory } from '../certificate-memory.ts';
import { isSignedByAny } from '../chained-certificates.ts';
import { verifyEvidencePath } from '../evidence-path.ts';
import type { SnpRoots } from '../trust-roots.ts';
import type { CarriedCertificates, Endorsement } from './certificates.ts';
import { type EndorsedKey, endorsedKeyOf } from './endorsement-extensions.ts';
import type { KeyService } from './key-service.ts';
import { hardwareId, productOf, SNP_PRODUCTS, type SnpProduct, tcbOf } from './product.ts';
import type { SnpReport } from './report.ts';
import { snpRoot } from './root.ts';

export interface EndorseOptions {
  /** Unix seconds. */
  readonly now: number;
  readonly roots: SnpRoots;
  readonly service: KeyService;
  readonly endorsement: Endorsement;
  /** Used for what the report does not carry, before the service is asked. */
  readonly files: CertificateFile;
  readonly memory: CertificateMemory;
}

/** Facts about the certified key that signed a report. */
export interface EndorsedSigner {
  /** Unix seconds; the first certificate or revocation list in use expires then. */
  readonly validUntil: number;
  /** False when no current revocation list of the root was available. */
  readonly revocationChecked: boolean;
}

/** A product line that may have made the report, and its root. */
interface Candidate {
  readonly product: SnpProduct;
  readonly root: Certificate;
}

/**
 * Finds the key that signed the report and verifies its certificates up to a configured root. Certificates
 * that were not sent are fetched. A report of version 2 does not name its product line, so each configured one is
 * tried.
 * @throws VerificationError SNP_ROOT_NOT_CONFIGURED, SNP_ROOT_INVALID, the SNP_CERTIFICATE_… and X.509 codes; after
 *   several product lines, the first such error
 * @throws CollateralError when certificates were unavailable for every product line
 */
export async function endorseSigner(
  report: SnpReport,
  carried: CarriedCertificates,
  options: EndorseOptions,
): Promise<EndorsedSigner> {
  let refusal: VerificationError | null = null;
  let unavailable: CollateralError | null = null;
  const given = options.files.certificates.filter((certificate) => !pathConstraintsOf(certificate).isCa);
  const leaves = carried.leaf === null && given.length > 0 ? given : [carried.leaf];
  const attempts = leaves.flatMap((leaf) =>
    candidatesFor(report, { ...carried, leaf }, options.roots).map((candidate) => ({ candidate, leaf })),
  );
  for (const { candidate, leaf } of attempts) {
    try {
      return await endorseUnder(candidate, report, { ...carried, leaf }, options);
    } catch (error) {
      if (error instanceof VerificationError) refusal ??= error;
      else if (error instanceof CollateralError) unavailable ??= error;
      else throw error;
    } finally {
      options.service.judge(candidate.root, carried.intermediate);
    }
  }
  throw refusal ?? unavailable ?? rootNotConfigured();
}

function candidatesFor(
  { cpuId }: SnpReport,
  { intermediate, leaf }: CarriedCertificates,
  roots: SnpRoots,
): readonly Candidate[] {
  const products = cpuId === null ? SNP_PRODUCTS : [productOf(cpuId)];
  const configured = products.flatMap((product): Candidate[] => {
    const der = roots[product];
    return der === null ? [] : [{ product, root: snpRoot(der) }];
  });
  if (configured.length === 0) throw rootNotConfigured();
  // The sent intermediate names its root. Trying only that root gives the error that explains a refusal.
  const named = configured.filter(({ root }) => intermediate !== null && isIssuer(root, intermediate));
  const plausible = named.length > 0 ? named : configured;
  // So does the product in the leaf.
  const ofLeaf = plausible.filter(({ product }) => leaf !== null && endorsedKeyOf(leaf)?.product === product);
  return ofLeaf.length > 0 ? ofLeaf : plausible;
}

async function endorseUnder(
  { product, root }: Candidate,
  report: SnpReport,
  carried: CarriedCertificates,
  options: EndorseOptions,
): Promise<EndorsedSigner> {
  const { now, service, endorsement, files, memory } = options;
  if (carried.leaf === null && endorsement !== 'vcek')
    throw new CollateralError(
      'COLLATERAL_UNAVAILABLE',
      'a VLEK certificate must come with the report or as a file: only the cloud provider can ask for it',
    );
  const leaf = carried.leaf ?? (await service.chipCertificate(product, report));
  const endorsed = endorsedKeyOf(leaf);
  if (endorsed !== null) checkEndorsed(endorsed, product, report, endorsement);
  // A table may contain the intermediate of the other kind of key.
  const intermediate =
    [carried.intermediate, ...files.certificates].find((above) => above !== null && isIssuer(above, leaf)) ??
    (await service.intermediate(product, endorsement));
  const { leafKey, windows } = verifyEvidencePath({
    // Those of a file come from no memory.
    leaf: memory.parse(leaf.raw),
    intermediates: [memory.parse(intermediate.raw)],
    anchor: root,
    now,
    extendedKeyUsage: null,
    revocation: null,
    keys: 'ec-or-rsa',
    memory,
  });
  if (!isP384Key(leafKey))
    throw new VerificationError('PUBLIC_KEY_UNSUPPORTED', 'the amd sev-snp signing key is not on P-384');
  if (!isP384Signature(leafKey, report.signedRegion, report.signature))
    throw new VerificationError(
      'SNP_SIGNATURE_INVALID',
      'the amd sev-snp report is not signed by the key its certificates are for',
    );
  const lists = { given: files.lists, lookUp: () => service.revocationList(product, endorsement) };
  const clearedUntil = await checkRevocation(intermediate, root, lists, now);
  return {
    validUntil: Math.min(earliestEnd(windows), clearedUntil ?? Infinity),
    revocationChecked: clearedUntil !== null,
  };
}

/**
 * A certified key belongs to one chip or provider at one firmware level, which must be that of the report (AMD 57230,
 * chapter 3).
 */
function checkEndorsed(endorsed: EndorsedKey, product: SnpProduct, report: SnpReport, endorsement: Endorsement): void {
  const isOfChip = endorsed.hardwareId !== null && !endorsed.ofProvider;
  const isOfProvider = endorsed.hardwareId === null && endorsed.ofProvider;
  if (!(endorsement === 'vcek' ? isOfChip : isOfProvider))
    throw mismatch('SNP_CERTIFICATE_KIND_MISMATCH', `is not of a ${endorsement.toUpperCase()}`);
  if (endorsed.product !== product)
    throw mismatch('SNP_CERTIFICATE_PRODUCT_MISMATCH', `is of ${endorsed.product}, not ${product}`);
  if (endorsed.hardwareId !== null && !equalBytes(endorsed.hardwareId, hardwareId(product, report.chipId))) {
    throw mismatch('SNP_CERTIFICATE_CHIP_MISMATCH', 'is of another chip than the report');
  }
  const { fmc, bootLoader, tee, snp, microcode } = tcbOf(product, report.reportedTcb);
  const { tcb } = endorsed;
  const isSame =
    bootLoader === tcb.bootLoader &&
    tee === tcb.tee &&
    snp === tcb.snp &&
    microcode === tcb.microcode &&
    (fmc === null || fmc === tcb.fmc);
  if (!isSame) throw mismatch('SNP_CERTIFICATE_TCB_MISMATCH', 'is for other firmware than the report');
}

function isIssuer(issuer: Certificate, certificate: Certificate): boolean {
  return equalBytes(issuer.subjectRaw, certificate.issuerRaw);
}

function mismatch(code: SevSnpCode, detail: string): VerificationError {
  return new VerificationError(code, `the certificate of the amd sev-snp signing key ${detail}`);
}

function rootNotConfigured(): VerificationError {
  return new VerificationError('SNP_ROOT_NOT_CONFIGURED', 'no amd sev-snp root is configured for this machine');
}

interface RevocationSources {
  /** Lists that the user gave, of any issuer. */
  readonly given: readonly RevocationList[];
  /** The list of AMD's service; null when it is unavailable. */
  lookUp(): Promise<RevocationList | null>;
}

/**
 * Checks an ASK or ASVK against the revocation list of its root (notes/attestation.md section 5.6). VCEKs all have the
 * serial number 0 and are never listed. An expired list still revokes, but clears nothing.
 * @param now unix seconds
 * @returns the last unix second for which a list clears the certificate; null when no current list was available
 * @throws VerificationError CRL_SIGNATURE_INVALID, CERTIFICATE_REVOKED
 */
async function checkRevocation(
  intermediate: Certificate,
  root: Certificate,
  { given, lookUp }: RevocationSources,
  now: number,
): Promise<number | null> {
  const isCurrent = ({ nextUpdate }: RevocationList): boolean => now < nextUpdate;
  const lists = given.filter(({ issuerRaw }) => equalBytes(issuerRaw, root.subjectRaw));
  const isPublished = pathConstraintsOf(intermediate).crlDistributionPoints !== null;
  const published = isPublished && !lists.some(isCurrent) ? await lookUp() : null;
  if (published !== null) lists.push(published);
  for (const list of lists) {
    if (!isSignedByAny([root], list))
      throw new VerificationError('CRL_SIGNATURE_INVALID', 'the amd sev-snp revocation list is not signed by the root');
    if (list.revokedSerials.has(serialKey(intermediate.serial)))
      throw new VerificationError('CERTIFICATE_REVOKED', 'the amd sev-snp intermediate certificate is revoked');
  }
  const current = lists.find(isCurrent);
  return current === undefined ? null : current.nextUpdate - 1;
}
