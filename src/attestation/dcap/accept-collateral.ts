import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCrl, type RevocationList } from '../../lib/x509/crl.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { verifySignature } from '../../lib/x509/signature.ts';
import { type CollateralRequest, type QuoteCollateral, sharedCollateral } from '../collateral.ts';
import { pckCaOf } from '../tdx/pck-extension.ts';
import { checkCollateral, type CheckedCollateral } from './checked-collateral.ts';
import { parseQeIdentity } from './qe-identity.ts';
import { readChain } from './signed-document.ts';
import { parseTcbInfo } from './tcb-info.ts';
import type { CheckedAnchor } from './trust-anchor.ts';

/** Collateral whose signatures are all valid, with its parsed contents. */
export interface AcceptedCollateral extends Pick<CheckedCollateral, 'tcbInfo' | 'qeIdentity' | 'validUntil'> {
  /** Without the PCK chain of any machine. */
  readonly collateral: QuoteCollateral;
  readonly rootCaCrl: RevocationList;
  readonly pckCrl: RevocationList;
}

/**
 * Checks that collateral matches the request, is signed under `root` and is valid now: steps 0 and 2 to 4 of
 * notes/attestation.md section 6.3. It also checks, before any quote needs them, the PCK CA's revocation list with its
 * issuer chain, and that the documents are for the requested TEE, FMSPC and CA. A revoked PCK CA does not invalidate
 * the collateral; it is reported when a quote is verified.
 * @param options.root DER of the trust anchor
 * @param options.now unix seconds
 * @throws VerificationError with the code of the first check that failed
 */
export function acceptCollateral(
  collateral: QuoteCollateral,
  wanted: CollateralRequest,
  options: { readonly root: Uint8Array; readonly now: number },
): AcceptedCollateral {
  const { anchor, tcbInfo, qeIdentity, validUntil } = checkCollateral(collateral, options);
  const isTdx = wanted.tee === 'tdx';
  if (tcbInfo.id !== (isTdx ? 'TDX' : 'SGX'))
    throw new VerificationError('TCB_INFO_NOT_FOR_TEE', `the TCB info is of ${tcbInfo.id}, not of ${wanted.tee}`);
  if (!equalBytes(tcbInfo.fmspc, wanted.fmspc))
    throw new VerificationError('FMSPC_MISMATCH', 'the TCB info is of another kind of platform');
  if (qeIdentity.id !== (isTdx ? 'TD_QE' : 'QE'))
    throw new VerificationError(
      'QE_IDENTITY_NOT_FOR_TEE',
      `the QE identity is of ${qeIdentity.id}, not for ${wanted.tee}`,
    );
  const pckCrl = checkPckCrl(collateral, anchor, options.now);
  if (pckCaOf(pckCrl.issuerRaw) !== wanted.ca)
    throw new VerificationError('CRL_NOT_FOUND', `the PCK revocation list is not of the ${wanted.ca} CA`);
  return {
    collateral: sharedCollateral(collateral),
    tcbInfo,
    qeIdentity,
    rootCaCrl: parseCrl(collateral.rootCaCrl),
    pckCrl,
    validUntil: Math.min(validUntil, pckCrl.nextUpdate - 1),
  };
}

export type CollateralParts = Pick<AcceptedCollateral, 'tcbInfo' | 'qeIdentity' | 'rootCaCrl' | 'pckCrl'>;

/** Reads the signed parts, and verifies nothing. @throws VerificationError */
export function partsOf({ rootCaCrl, pckCrl, tcbInfo, qeIdentity }: QuoteCollateral): CollateralParts {
  return {
    rootCaCrl: parseCrl(rootCaCrl),
    pckCrl: parseCrl(pckCrl),
    tcbInfo: parseTcbInfo(tcbInfo),
    qeIdentity: parseQeIdentity(qeIdentity),
  };
}

/**
 * The latest date of issue that collateral states, unix seconds; it is proven once the collateral verifies at that date.
 * @throws VerificationError for a part that cannot be read
 */
export function statedDate(collateral: QuoteCollateral): number {
  const { rootCaCrl, pckCrl, tcbInfo, qeIdentity } = partsOf(collateral);
  return Math.max(
    rootCaCrl.thisUpdate,
    pckCrl.thisUpdate,
    tcbInfo.issueDate,
    readChain(collateral.tcbInfoIssuerChain, 'TCB Info')[0].notBefore,
    qeIdentity.issueDate,
    readChain(collateral.qeIdentityIssuerChain, 'QE Identity')[0].notBefore,
  );
}

/** The list must be signed by a CA that the root certified, and still be valid. */
export function checkPckCrl(
  { pckCrl, pckCrlIssuerChain }: Pick<QuoteCollateral, 'pckCrl' | 'pckCrlIssuerChain'>,
  { certificate: root }: Pick<CheckedAnchor, 'certificate'>,
  now: number,
): RevocationList {
  const list = parseCrl(pckCrl);
  const [issuer] = readChain(pckCrlIssuerChain, 'PCK CRL');
  if (!equalBytes(list.issuerRaw, issuer.subjectRaw))
    throw new VerificationError('CRL_NOT_FOUND', 'the PCK revocation list is not of the CA it came with');
  if (!equalBytes(issuer.issuerRaw, root.subjectRaw))
    throw new VerificationError('ISSUER_UNKNOWN', 'the PCK CA does not lead to the trust anchor');
  if (!verifySignature(publicKeyOf(root), issuer.signatureAlgorithmOid, issuer.tbs, issuer.signature)) {
    throw new VerificationError(
      'CERTIFICATE_SIGNATURE_INVALID',
      'the certificate of the PCK CA is not signed by the root',
    );
  }
  const { isCa, maySignCrls } = pathConstraintsOf(issuer);
  if (!isCa || !maySignCrls)
    throw new VerificationError('CRL_SIGNER_NOT_ALLOWED', 'the issuer may not sign revocation lists');
  if (!verifySignature(publicKeyOf(issuer), list.signatureAlgorithmOid, list.tbs, list.signature)) {
    throw new VerificationError('CRL_SIGNATURE_INVALID', 'the PCK revocation list is not signed by the PCK CA');
  }
  if (now >= list.nextUpdate) throw new VerificationError('CRL_EXPIRED', 'the PCK revocation list has expired');
  return list;
}

/**
 * True when a part of `a` is older than the same part of `b`: by its date, its number where it has one, or the TCB
 * recovery it was published with. Otherwise anybody between a service and its clients could undo a revocation by
 * sending old collateral.
 * @param now unix seconds. Once `b` has ended, its TCB recovery no longer counts: Intel's early collateral is up to a
 *   year ahead, and one response with it would shut out the standard collateral for that long
 */
export function isOlder(a: CollateralParts, b: AcceptedCollateral, now: number): boolean {
  return Object.values(olderParts(a, b, now)).includes(true);
}

/** As `isOlder`, for each of the parts that Intel signs separately. */
export function olderParts(
  a: CollateralParts,
  b: AcceptedCollateral,
  now: number,
): Record<keyof CollateralParts, boolean> {
  const isOlderDocument = (part: 'tcbInfo' | 'qeIdentity'): boolean =>
    a[part].issueDate < b[part].issueDate ||
    (now <= b.validUntil && a[part].tcbEvaluationDataNumber < b[part].tcbEvaluationDataNumber);
  return {
    tcbInfo: isOlderDocument('tcbInfo'),
    qeIdentity: isOlderDocument('qeIdentity'),
    rootCaCrl: isOlderList(a.rootCaCrl, b.rootCaCrl),
    pckCrl: isOlderList(a.pckCrl, b.pckCrl),
  };
}

export function isOlderList(a: RevocationList, b: RevocationList): boolean {
  return a.thisUpdate < b.thisUpdate || (a.number !== null && b.number !== null && a.number < b.number);
}
