import type { AppraisalCode } from '../../../src/lib/errors/appraisal-error.ts';
import type { AuditLogCode } from '../../../src/lib/errors/audit-log-error.ts';
import type { CollateralCode } from '../../../src/lib/errors/collateral-error.ts';
import type { EvidenceSourceCode } from '../../../src/lib/errors/evidence-source-error.ts';
import type { KeyStoreCode } from '../../../src/lib/errors/key-store-error.ts';
import type { KmsClientCode } from '../../../src/lib/errors/kms-client-error.ts';
import type { PolicyCode } from '../../../src/lib/errors/policy-error.ts';
import type { VerificationCode } from '../../../src/lib/errors/verification-error.ts';

/** The codes that a log can have as the `reason` of a refusal. */
export type Reason =
  | AppraisalCode
  | AuditLogCode
  | CollateralCode
  | EvidenceSourceCode
  | KeyStoreCode
  | KmsClientCode
  | PolicyCode
  | VerificationCode;

export interface Row {
  readonly codes: readonly Reason[];
  /** The cause and the remedy, in Markdown. */
  readonly text: string;
}
