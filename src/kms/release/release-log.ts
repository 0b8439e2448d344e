import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import type { Validity } from '../../lib/x509/validity.ts';
import type { Admission } from '../admission/admit.ts';

/** The methods that give out keys, certificates or tokens, each with the operation that upstream dstack counts it under. */
export const RELEASING_METHODS = {
  GetKmsKey: 'kms_export_keys',
  GetAppKey: 'app_get_key',
  GetKey: 'app_get_key',
  SignCert: 'app_get_cert',
  IssueSvid: 'app_get_cert',
  IssueJwtSvid: 'app_get_cert',
} as const;

/** Record of an issued certificate: its holder can authenticate as `names` until `notAfter`. */
export interface IssuedCertificate {
  /** Lower-case hex. */
  readonly appId: string;
  readonly instanceId: string;
  readonly subject: string;
  readonly names: readonly string[];
  readonly usages: readonly ('serverAuth' | 'clientAuth')[];
  /** SHA-256 of the SubjectPublicKeyInfo, lower-case hex. */
  readonly publicKey: string;
  /** Lower-case hex. */
  readonly serial: string;
  readonly validity: Validity;
}

/** Record of an issued token: its claims `jti`, `sub`, `aud`, `iat` and `exp`, and never the token. */
export interface IssuedToken {
  readonly id: string;
  readonly subject: string;
  readonly audiences: readonly string[];
  /** Unix seconds. */
  readonly issuedAt: number;
  readonly expiresAt: number;
}

/** "" where the vendor states none. For AWS, "UpToDate" only stands in for one before policies. */
export function foundTcbStatus({ platform, tcbStatus }: VerifiedAttestation): string {
  return platform.kind === 'aws-nitro-tpm' ? '' : tcbStatus;
}

/** How a caller asked for keys: with a pin, without one after its boot (`application`), or without one otherwise. */
export type KeyClient = 'pinned' | 'application' | 'unpinned';

/** Something that is about to leave this KMS. */
export interface Release {
  readonly method: keyof typeof RELEASING_METHODS;
  /** Where the request came from, as `peerText` writes it. */
  readonly peer: string;
  /** The evidence that the decision rests on. */
  readonly verified: VerifiedAttestation;
  readonly admission: Admission;
  /** Of GetKey. Applications may have secrets in names, so a log contains only a keyed hash of it. */
  readonly keyName?: string;
  /** Of GetAppKey and GetKey. */
  readonly client?: KeyClient | undefined;
  /** Of SignCert and IssueSvid. */
  readonly certificate?: IssuedCertificate;
  /** Of IssueJwtSvid. */
  readonly token?: IssuedToken;
}

/** Port: the record of everything that leaves this KMS. No record, no key. */
export interface ReleaseLog {
  /**
   * Resolves when the record is on the disk; the answer may leave then and not before.
   * @throws ServiceError NOT_READY when it cannot be written, except for root keys: the log of the process then has the record
   */
  append(release: Release): Promise<void>;
}
