import { Recent } from '../lib/async/recent.js';
import type { AppAuthorizer, AuthorizerInfo } from './app-authorizer.js';
import type { BackupPolicy } from './backup/holders.js';
import { type BootstrapInfo, parseBootstrapInfo } from './bootstrap-info.js';
import { explainOutage } from './denial.js';
import type { LogCheckpoint } from './log-checkpoint.js';
import type { RootKeys } from './root-keys.js';
import { PUBLIC_ANSWER_MS } from './self-authorization.js';

/** Public information about a KMS. */
export interface Meta {
  readonly rootCaCert: string;
  readonly k256PublicKey: Uint8Array;
  /** Development mode: every genuine machine gets keys. */
  readonly development: boolean;
  /** null when the keys did not come from an interactive bootstrap. */
  readonly bootstrapInfo: BootstrapInfo | null;
  readonly authorizer: AuthorizerInfo;
  readonly audit: AuditPositions;
  /** null when backups are off. */
  readonly backup: BackupPolicy | null;
}

/** How far audit logs have got, for everybody to keep and compare. */
export interface AuditPositions {
  /** Of this KMS; null until its log could be written. */
  readonly own: LogCheckpoint | null;
  /** The last known of other KMSs, one for each log. */
  readonly peers: readonly LogCheckpoint[];
}

/**
 * GetMeta (spec/kms.md section 13.4). Asks the policy for its information at most once a second, and fails when the
 * policy does not answer.
 * @param bootstrapInfo text of `bootstrap-info.json`, or null
 * @param audit positions now
 */
export function createMeta(
  keys: RootKeys,
  bootstrapInfo: string | null,
  authorizer: AppAuthorizer,
  audit: () => AuditPositions,
  backup: BackupPolicy | null,
): () => Promise<Meta> {
  const fixed = {
    backup,
    rootCaCert: keys.rootCa.certificatePem,
    k256PublicKey: keys.k256.publicKey,
    development: authorizer.development,
    bootstrapInfo: bootstrapInfo === null ? null : parseBootstrapInfo(bootstrapInfo),
  };
  const info = new Recent(
    () => authorizer.info().catch(explainOutage('could not ask the policy; see the log of the KMS')),
    { maxAgeMs: PUBLIC_ANSWER_MS },
  );
  return async () => ({ ...fixed, authorizer: await info.get(), audit: audit() });
}
