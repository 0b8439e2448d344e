import type { AppraisalCode } from '../../../src/lib/errors/appraisal-error.js';
import type { AuditLogCode } from '../../../src/lib/errors/audit-log-error.js';
import type { CollateralCode } from '../../../src/lib/errors/collateral-error.js';
import type { EvidenceSourceCode } from '../../../src/lib/errors/evidence-source-error.js';
import type { KeyStoreCode } from '../../../src/lib/errors/key-store-error.js';
import type { KmsClientCode } from '../../../src/lib/errors/kms-client-error.js';
import type { PolicyCode } from '../../../src/lib/errors/policy-error.js';
import type { VerificationCode } from '../../../src/lib/errors/verification-error.js';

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
