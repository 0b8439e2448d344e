import type { VerifiedPath } from '../../lib/x509/path.ts';
import { earliestEnd, type TimeWindow } from '../../lib/x509/time-window.ts';
import type { CertificateMemory } from '../certificate-memory.ts';
import type { QuoteCollateral } from '../collateral.ts';
import type { CommonParts } from './pccs-answers.ts';
import { parseQeIdentity, type QeIdentity } from './qe-identity.ts';
import { checkSignedDocument } from './signed-document.ts';
import { parseTcbInfo, type TcbInfo } from './tcb-info.ts';
import { checkAnchor, type CheckedAnchor } from './trust-anchor.ts';

/**
 * Parsed, immutable collateral whose signatures are valid under one root; serves any number of quotes. Its validity in
 * time is checked again at every use.
 */
export interface CheckedCollateral {
  readonly anchor: CheckedAnchor;
  readonly tcbInfo: TcbInfo;
  readonly qeIdentity: QeIdentity;
  /** Validity of TCB info and QE identity with their chains, in the order of the checks. */
  readonly windows: readonly TimeWindow[];
  /** Last unix second at which all of it is valid; the certificates of a quote may expire earlier. */
  readonly validUntil: number;
}

/**
 * Checks everything about the collateral that does not depend on a quote (notes/attestation.md section 6.3 steps 0, 2,
 * 3, 4). The result may be kept until `validUntil`.
 * @param options.root DER of the trust anchor
 * @param options.now unix seconds
 * @param options.memory certificates verified before: their signatures are not verified again, everything else is
 * @throws VerificationError with the code of the first check that failed
 */
export function checkCollateral(
  collateral: QuoteCollateral,
  options: { readonly root: Uint8Array; readonly now: number; readonly memory?: CertificateMemory },
): CheckedCollateral {
  const { root, now, memory } = options;
  const anchor = checkAnchor(root, collateral, now, memory);
  const chains = new Map<string, VerifiedPath>();
  const tcbInfo = parseTcbInfo(collateral.tcbInfo);
  const tcbWindows = checkSignedDocument(
    {
      subject: 'TCB Info',
      text: collateral.tcbInfo,
      signature: collateral.tcbInfoSignature,
      issuerChain: collateral.tcbInfoIssuerChain,
      issueDate: tcbInfo.issueDate,
      nextUpdate: tcbInfo.nextUpdate,
    },
    anchor,
    now,
    chains,
  );
  const { qeIdentity, qeWindows } = checkQeIdentity(collateral, anchor, now, chains);
  const windows = [...tcbWindows, ...qeWindows];
  return { anchor, tcbInfo, qeIdentity, windows, validUntil: earliestEnd([...anchor.windows, ...windows]) };
}

/** Step 4. @throws VerificationError */
export function checkQeIdentity(
  collateral: CommonParts,
  anchor: CheckedAnchor,
  now: number,
  chains = new Map<string, VerifiedPath>(),
): { readonly qeIdentity: QeIdentity; readonly qeWindows: readonly TimeWindow[] } {
  const qeIdentity = parseQeIdentity(collateral.qeIdentity);
  const qeWindows = checkSignedDocument(
    {
      subject: 'QE Identity',
      text: collateral.qeIdentity,
      signature: collateral.qeIdentitySignature,
      issuerChain: collateral.qeIdentityIssuerChain,
      issueDate: qeIdentity.issueDate,
      nextUpdate: qeIdentity.nextUpdate,
    },
    anchor,
    now,
    chains,
  );
  return { qeIdentity, qeWindows };
}
