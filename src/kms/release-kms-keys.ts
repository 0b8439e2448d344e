import type { P256Key } from '../crypto/p256.js';
import { p256KeyToPem } from '../crypto/p256-pem.js';
import { PolicyError } from '../errors/policy-error.js';
import { admit, type AdmissionRules } from './admit.js';
import type { Handover } from './handover.js';
import type { Keyring } from './keyring.js';
import type { AppKeyRequest } from './release-app-key.js';
import type { ReleaseLog } from './release-log.js';
import type { SelfAuthorization } from './self-authorization.js';

/** The keys a replica needs to become this KMS. */
export interface ReleasedKmsKeys {
  /** PKCS#8 PEM. */
  readonly tempCaKey: string;
  /** Of each root epoch, from 0 on. */
  readonly roots: readonly {
    /** PKCS#8 PEM. */
    readonly caKey: string;
    /** 32 bytes. */
    readonly k256Key: Uint8Array;
  }[];
}

export interface KmsKeyDependencies {
  readonly self: SelfAuthorization;
  readonly rules: AdmissionRules;
  readonly keyring: Keyring;
  /** Public by design, as in `RootKeys`. */
  readonly tmpCaKey: P256Key;
  readonly releases: ReleaseLog;
  readonly handover: Handover;
}

/**
 * GetKmsKey: gives the root keys to another KMS that the policy lists as one (spec/kms.md section 13.2). Only this file
 * sequences the steps. A development policy has no such list and cannot tell a KMS from an application, so it refuses.
 * Whether keys are handed over at all is said last, to a KMS that may have them.
 * @throws PolicyError NOT_REGISTERED under a development policy; AppraisalError HANDOVER_CLOSED; what `admit` and
 *   `ReleaseLog` throw
 */
export async function releaseKmsKeys(
  { vmConfig, launchTicket, verified, peer }: Omit<AppKeyRequest, 'apiVersion' | 'epochs'>,
  { self, rules, keyring, tmpCaKey, releases, handover }: KmsKeyDependencies,
): Promise<ReleasedKmsKeys> {
  if (rules.authorizer.development)
    throw new PolicyError('NOT_REGISTERED', 'Boot denied: a development policy hands root keys to nobody');
  await self.check('kms_export_keys');
  const { epochs: held } = keyring;
  const epochs = { rootEpoch: held.length - 1 };
  const admission = await admit(
    { verified, vmConfig, launchTicket, epochs, view: 'runtime', operation: 'kms_import_keys' },
    rules,
  );
  handover.assertOpen();
  await releases.append({ method: 'GetKmsKey', peer, verified, admission });
  return {
    tempCaKey: p256KeyToPem(tmpCaKey),
    roots: held.map(({ rootCaKey, k256 }) => ({ caKey: p256KeyToPem(rootCaKey), k256Key: k256.scalar })),
  };
}
