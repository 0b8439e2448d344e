import type { P256Key } from '../../lib/crypto/p256.ts';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { sessionNotBound } from '../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { type Admission, admit } from '../admission/admit.ts';
import type { Handover } from './handover.ts';
import type { AppKeyRequest, ReleaseDependencies } from './release-app-key.ts';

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
    /** Empty where none is known. */
    readonly attestation: Uint8Array;
  }[];
}

export interface KmsKeyRequest extends Omit<AppKeyRequest, 'apiVersion' | 'epochs'> {
  readonly listener: 'rpc' | 'admin';
  /** True when the connection is bound to this machine. */
  readonly sessionBound: boolean;
  /** Chain hash of the roots that the caller lacks, hex; "" for any. */
  readonly rootEpochHash: string;
  /** True when the caller says that it enforces the rules for a root after a leak. */
  readonly knowsLeakMark: boolean;
}

/** Bytes of evidence in one answer; that of the oldest roots is left out. */
const MAX_EVIDENCE = 1024 * 1024;

export interface KmsKeyDependencies extends ReleaseDependencies {
  /** Public by design, as in `RootKeys`. */
  readonly tmpCaKey: P256Key;
  readonly handover: Handover;
}

/**
 * GetKmsKey: gives the root keys to another KMS that the policy lists as one (spec/key-release.md section 6.2). Only this file
 * sequences the steps. A development policy has no such list and cannot tell a KMS from an application, so it refuses.
 * Whether keys are handed over at all is said last, to a KMS that may have them.
 * @throws PolicyError NOT_REGISTERED under a development policy; AppraisalError HANDOVER_CLOSED, SESSION_NOT_BOUND; what `admit` and
 *   `ReleaseLog` throw
 */
export async function releaseKmsKeys(
  { vmConfig, launchTicket, verified, peer, listener, sessionBound, rootEpochHash, knowsLeakMark }: KmsKeyRequest,
  { self, rules, keyring, tmpCaKey, releases, handover }: KmsKeyDependencies,
): Promise<ReleasedKmsKeys> {
  if (rules.authorizer.development)
    throw new PolicyError('NOT_REGISTERED', 'Boot denied: a development policy hands root keys to nobody');
  await self.checkHandover();
  const admitFor = (rootEpoch: number): Promise<Admission> =>
    admit(
      { verified, vmConfig, launchTicket, epochs: { rootEpoch }, view: 'runtime', operation: 'kms_import_keys' },
      rules,
    );
  const forCurrent = await admitFor(keyring.currentEpoch);
  // A root that is not registered stays here, and does not keep replicas from joining meanwhile.
  const newest = keyring.newestRegistered(forCurrent.epochs);
  if (rootEpochHash !== '' && ![newest, keyring.currentEpoch].some((epoch) => keyring.hashAt(epoch) === rootEpochHash))
    throw invalidArgument('this KMS does not hold the wanted root, or its policy has not registered it');
  const admission = newest === keyring.currentEpoch ? forCurrent : await admitFor(newest);
  handover.assertOpen(listener);
  const followsLeak = keyring.firstSafeEpoch(newest) > 0;
  // Upstream's KMS would give the keys of this root to callers from before the leak.
  if (followsLeak && !knowsLeakMark)
    throw invalidArgument(
      'a root that was made after a leak goes only to a KMS that knows its rules: the KMS that asks must be dstack-node',
    );
  // The admin token may have leaked with the keys.
  if (followsLeak && !sessionBound)
    throw sessionNotBound(
      'a root that was made after a leak leaves only on a bound session, also on the admin listener',
    );
  // The evidence for a TLS key never expires, and a KMS's TLS key leaks with its roots. An admin listener has asked for its token.
  if (newest > 0 && !sessionBound && listener !== 'admin')
    throw sessionNotBound('roots after epoch 0 leave only on a bound session, or on the admin listener with its token');
  await releases.append({ method: 'GetKmsKey', peer, verified, admission });
  const held = keyring.epochs.slice(0, newest + 1);
  // Without registered epochs the caller may be older than the field, and gets the answer that it knows.
  const hasEpochs = admission.epochs !== undefined;
  const evidenceFrom = (epoch: number): number =>
    held.slice(epoch).reduce((bytes, { attestation }) => bytes + (attestation?.length ?? 0), 0);
  return {
    tempCaKey: p256KeyToPem(tmpCaKey),
    roots: held.map(({ rootCaKey, k256, attestation }, epoch) => ({
      caKey: p256KeyToPem(rootCaKey),
      k256Key: k256.scalar,
      attestation:
        hasEpochs && attestation !== undefined && evidenceFrom(epoch) <= MAX_EVIDENCE ? attestation : new Uint8Array(),
    })),
  };
}
