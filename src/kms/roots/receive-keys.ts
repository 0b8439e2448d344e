import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../lib/crypto/p256-pem.ts';
import { K256Key } from '../../lib/crypto/sign-message.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { loadCertificateAuthority } from '../../lib/x509/certificate-authority.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { admitSource, type Admission, type AdmissionRules } from '../admission/admit.ts';
import { isDenial } from '../authorization/denial.ts';
import type { HeldHashes } from '../epochs/served-epochs.ts';
import { readSentRecord, type SentRecord, servedUpTo } from '../epochs/served-record.ts';
import { assertRegistered, hashesOf, type PublicRoots } from '../keys/keyring.ts';
import type { RootEpoch, RootKeys } from '../keys/root-keys.ts';
import type { HandedKeys, KeySource, KeySourceTarget } from './key-source.ts';
import { isPinned } from '../keys/root-pins.ts';
import { certifiedRoot, certifiedRootKeys, type UncertifiedRoot } from './generate-keys.ts';

export interface ReceiveKeysRequest extends Omit<KeySourceTarget, 'url' | 'admit'> {
  readonly sourceUrl: string;
  /** As for `isPinned`; null to accept the one that the source publishes. */
  readonly expectedRoots: readonly string[] | null;
}

export interface ReceiveKeysDependencies {
  readonly source: KeySource;
  readonly rules: AdmissionRules;
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly now: number;
}

/** The keys of another KMS, with a TLS key of our own. */
export interface ReceivedKeys {
  /** With the newest root. */
  readonly keys: RootKeys;
  /** The roots before it, from epoch 0 on. */
  readonly earlier: readonly RootEpoch[];
  /** What the policy has registered; undefined where it knows no epochs. */
  readonly registry: Admission['epochs'];
  /** What the source has served, as far as it tells. */
  readonly served: SentRecord;
  readonly settingsDigest: HandedKeys['settingsDigest'];
}

/**
 * Fetches the root keys from another KMS (notes/kms.md section 8, notes/epochs.md section 12). The source passes the checks
 * that a replica has to pass there, on every connection. The keys must be those of the expected root, and the registered
 * ones: a genuine KMS may have others.
 * @throws AppraisalError, PolicyError, VerificationError when the source is refused, or its keys are; KmsClientError;
 *   EvidenceSourceError
 */
export async function receiveRootKeys(
  { sourceUrl, expectedRoots, ...presented }: ReceiveKeysRequest,
  { source, rules, random, now }: ReceiveKeysDependencies,
): Promise<ReceivedKeys> {
  const judge = (verified: VerifiedAttestation, rootEpoch: number | null): Promise<Admission> => {
    const wanted = { epochs: { rootEpoch }, operation: 'kms_export_keys' } as const;
    return admitSource({ verified, vmConfig: '', view: 'runtime', ...wanted }, rules).catch(refuseSource);
  };
  const judged: VerifiedAttestation[] = [];
  const target: KeySourceTarget = {
    ...presented,
    url: sourceUrl,
    admit: async (verified) => {
      await judge(verified, null);
      judged.push(verified);
    },
  };
  // An admin listener has no GetMeta.
  const expected = expectedRoots ?? (presented.token ? null : [hex(await source.publicRoot(target))]);
  const handed = await source.rootKeys(target);
  const { tmpCaKey, roots, newest, shownEpoch } = readKeys(handed);
  assertExpected(roots, expected);
  const sender = judged.at(-1);
  if (sender === undefined) throw new KmsClientError('KMS_NOT_TRUSTED', 'the source was never judged');
  // Only now is it known which keys it has: it may be allowed the current ones, and not those that will follow them.
  const { epochs } = await judge(sender, roots.length - 1);
  assertRegistered(roots, epochs);
  return {
    keys: certifiedRootKeys({ ...newest, tmpCaKey, rpcKey: randomP256Key(random) }, now),
    earlier: roots.slice(0, -1).map((root) => certifiedRoot(root, now)),
    registry: epochs,
    settingsDigest: handed.settingsDigest,
    served: servedBySource(handed, hashesOf(roots), Math.max(shownEpoch, epochs?.rootEpoch ?? 0)),
  };
}

/** @throws KmsClientError KMS_NOT_TRUSTED */
export function assertExpected(roots: readonly PublicRoots[], expected: readonly string[] | null): void {
  if (expected === null || isPinned(roots, expected)) return;
  const found = roots.map(({ k256 }) => hex(k256.publicKey));
  throw new KmsClientError(
    'KMS_NOT_TRUSTED',
    `the source has keys of root ${found.join(', ')}, not of ${expected.join(' or ')}`,
  );
}

/** @param rootEpoch taken as the served one of a source that sends no record */
function servedBySource(
  { servedEpochs, servedHashes = [] }: HandedKeys,
  roots: HeldHashes,
  rootEpoch: number,
): SentRecord {
  if (servedEpochs)
    return readOrThrow(
      () => readSentRecord(servedEpochs, roots),
      (reason) => new KmsClientError('KMS_ANSWER_INVALID', `the answer of the source ${reason}`),
    );
  const record = servedUpTo(roots, rootEpoch);
  return servedHashes[rootEpoch] === roots.hashAt(rootEpoch) ? { ...record, rootHashes: servedHashes } : record;
}

function refuseSource(error: unknown): never {
  if (error instanceof PolicyError && !isDenial(error))
    throw new ServiceError('INTERNAL_ERROR', 'the policy gave no decision about the source KMS', { cause: error });
  throw withContext(error, 'Source KMS is not allowed for onboarding');
}

interface ReadKeys {
  readonly tmpCaKey: P256Key;
  /** By epoch, from 0 on. */
  readonly roots: readonly UncertifiedRoot[];
  readonly newest: UncertifiedRoot;
  /** Of the CA that the source publishes; 0 without one. */
  readonly shownEpoch: number;
}

/** Reads the keys, and checks those of both CAs against the certificates that the source publishes. */
function readKeys({ tempCaKey, tempCaCert, rootCaCert, roots: handed }: HandedKeys): ReadKeys {
  try {
    const tmpCaKey = p256KeyFromPem(tempCaKey);
    if (tempCaCert !== null) loadCertificateAuthority(tempCaCert, tmpCaKey);
    const roots = handed.map(({ caKey, k256Key, attestation }) => ({
      attestation,
      rootCaKey: p256KeyFromPem(caKey),
      k256: new K256Key(k256Key),
    }));
    const [published] = rootCaCert === null ? [] : parsePemChain(rootCaCert, 1);
    const spki = rootCaCert === null ? null : parseCertificate(published ?? new Uint8Array()).spki;
    const newest = roots.at(-1);
    const shownEpoch = roots.findIndex(({ rootCaKey }) => spki === null || equalBytes(rootCaKey.spki, spki));
    if (newest === undefined || shownEpoch === -1)
      throw new ConfigError('CONFIG_INVALID', 'no key is that of the CA certificate');
    return { tmpCaKey, roots, newest, shownEpoch };
  } catch (cause) {
    if (!(cause instanceof DstackError)) throw cause;
    throw new KmsClientError('KMS_ANSWER_INVALID', 'the keys of the source do not match its certificates', { cause });
  }
}
