import { Recent } from '../../lib/async/recent.ts';
import type { AppAuthorizer, AuthorizerInfo } from '../authorization/app-authorizer.ts';
import type { BackupPolicy } from '../backup/holders.ts';
import { type BootstrapInfo, parseBootstrapInfo } from '../keys/bootstrap-info.ts';
import { explainOutage } from '../authorization/denial.ts';
import type { LogCheckpoint } from '../audit/log-checkpoint.ts';
import type { HeldEpoch, Keyring } from '../keys/keyring.ts';
import { PUBLIC_ANSWER_MS } from '../self/self-authorization.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { serverCaOf } from '../../lib/x509/server-ca.ts';
import { asNewest, storedRoot } from '../keys/stored-roots.ts';

/** Public information about a KMS. */
export interface Meta {
  /** Of the root that the connection shows, as the next three and `bootstrapInfo` are. */
  readonly rootEpoch: number;
  readonly rootCaCert: string;
  readonly serverCa: string;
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
 * GetMeta (notes/kms.md section 13.4). Asks the policy for its information at most once a second, and fails when the
 * policy does not answer.
 * @param bootstrapInfo text of `bootstrap-info.json`, or null
 * @param audit positions now
 */
export function createMeta(
  keyring: Keyring,
  bootstrapInfo: string | null,
  authorizer: AppAuthorizer,
  audit: () => AuditPositions,
  backup: BackupPolicy | null,
): (shownRoot: number) => Promise<Meta> {
  const describe = perObject((root: HeldEpoch) => {
    const made = root === keyring.current ? bootstrapInfo : asNewest(storedRoot(root)).bootstrapInfo;
    return {
      backup,
      rootCaCert: root.rootCa.certificatePem,
      serverCa: serverCaOf(root.rootCa),
      k256PublicKey: root.k256.publicKey,
      development: authorizer.development,
      bootstrapInfo: made === null ? null : parseBootstrapInfo(made),
    };
  });
  const info = new Recent(
    () => authorizer.info().catch(explainOutage('could not ask the policy; see the log of the KMS')),
    { maxAgeMs: PUBLIC_ANSWER_MS },
  );
  return async (rootEpoch) => ({
    ...describe(keyring.at(rootEpoch)),
    rootEpoch,
    authorizer: await info.get(),
    audit: audit(),
  });
}
