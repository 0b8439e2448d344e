import { oneAtATime } from '../lib/async/one-at-a-time.ts';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import { encodeAttestation } from '../attestation/wire/decode.ts';
import { randomP256Key } from '../lib/crypto/p256.ts';
import { bootstrapReportData } from '../lib/crypto/report-data.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { invalidArgument, ServiceError } from '../lib/errors/service-error.ts';
import type { AdmissionRules } from '../kms/admission/admit.ts';
import { assertAdmitsItself } from '../kms/authorization/release-gate.ts';
import { NO_REPORT_DATA } from '../kms/self/own-evidence.ts';
import type { RestoreRecord } from '../kms/backup/restore.ts';
import type { BackedUpKeys } from '../kms/backup/seal.ts';
import { aggregatedMeasurement } from '../attestation/wire/aggregated-measurement.ts';
import type { BootstrapInfo } from '../kms/keys/bootstrap-info.ts';
import type { KeyStore, StoredKeySet } from '../kms/keys/key-store.ts';
import type { RootKeys } from '../kms/keys/root-keys.ts';
import { authorizeBootstrap } from './authorize-bootstrap.ts';
import { assertNoRootYet } from './first-root.ts';
import type { SignOfRoot } from '../kms/policy/sign-of-root.ts';
import { checkDomain } from '../kms/roots/domain.ts';
import {
  certifiedRoot,
  certifiedRootKeys,
  generateNextRoot,
  generateRootKeys,
  storedKeySet,
} from '../kms/roots/generate-keys.ts';
import type { KeySource } from '../kms/roots/key-source.ts';
import { assertExpected, type ReceivedKeys, receiveRootKeys } from '../kms/roots/receive-keys.ts';
import { checkSourceToken, checkSourceUrl, rootsToExpect } from '../kms/roots/join-request.ts';
import { nextEpoch } from '../kms/rotation/next-epoch.ts';
import type { SentRecord } from '../kms/epochs/served-record.ts';
import { loadRoots, type RootServices } from '../kms/epochs/served-roots.ts';
import { rootEpochHash } from '../kms/keys/keyring.ts';
import { type Settings, settingsWarnings } from '../kms/replicas/settings-digest.ts';

export interface OnboardingOptions extends AdmissionRules, Pick<RootServices, 'evidence' | 'random' | 'clock'> {
  /** Empty when onboarding starts. */
  readonly store: KeyStore;
  readonly verifier: AttestationVerifier;
  /** KMSs that may be joined. */
  readonly source: KeySource;
  readonly enforceSelfAuthorization: boolean;
  readonly settings: Settings;
  readonly attestRpcCert: boolean;
  /** False when the store is in memory. */
  readonly persist: boolean;
  /** The reason this KMS never creates root keys; null when it may. */
  readonly noNewRoot: string | null;
  /** Asks the policy. @throws PolicyError BACKEND_… */
  readonly signOfRoot: () => Promise<SignOfRoot>;
  /** `core.expected_root`. Only their keys are accepted from another KMS; null for any. */
  readonly expectedRoots: readonly string[] | null;
  /** Called with the root public key, 33 bytes, as soon as the keys are stored. */
  readonly onStored: (publicKey: Uint8Array, from: KeyOrigin, warnings?: readonly string[]) => void;
  /** Writes the record that came with the keys to the disk. @throws KeyStoreError */
  readonly remember: (served: SentRecord) => Promise<void>;
  /** Begins the audit log of `root` with the restore. Never rejects. */
  readonly recordRestore: (root: Pick<RootKeys, 'k256'>, restore: RestoreRecord) => Promise<void>;
}

/** The root keys that are stored, for whoever asks again. */
export interface MadeKeys {
  readonly domain: string;
  /** secp256k1 root public key, 33 bytes. */
  readonly k256PublicKey: Uint8Array;
  /** null for keys that were not made here, or were made outside a TEE. */
  readonly info: BootstrapInfo | null;
  /** After a join or a restore: how this KMS differs from its source. An upgrade may mean to, so that is no error. */
  readonly warnings?: readonly string[];
}

/** "new", the URL of the KMS that had the keys, or the backup. */
export type KeyOrigin = 'new' | { readonly sourceUrl: string } | { readonly backupId: string };

export interface JoinRequest {
  /** https, with or without a trailing `/prpc`. */
  readonly sourceUrl: string;
  readonly domain: string;
  /** secp256k1 root public key, 33 bytes; empty for any that the configuration allows. */
  readonly expectedRoot: Uint8Array;
  /** For a source whose policy asks for one; "" or missing for none. */
  readonly launchTicket?: string;
  /** Token of the admin listener at `sourceUrl`; "" or missing for the main listener. */
  readonly token?: string;
  /** True to create the root of the next epoch too. */
  readonly rotate?: boolean;
  /** With `rotate`: that root marks all earlier ones as leaked. */
  readonly leaked?: boolean;
  readonly signal?: AbortSignal;
}

/**
 * The first mode of a KMS: it creates root keys, or receives those of another KMS, once. One attempt runs at a time. It
 * succeeded if the store holds the complete set of keys.
 */
export class Onboarding {
  readonly #options: OnboardingOptions;
  readonly #alone = oneAtATime();
  #made: MadeKeys | null = null;
  #servedEpoch = 0;
  /** The request that made a new root, if one did. */
  #rotation: string | null = null;

  constructor(options: OnboardingOptions) {
    this.#options = options;
  }

  /** null as long as the store has no keys. */
  get made(): MadeKeys | null {
    return this.#made;
  }

  /** The reason this KMS never creates root keys; null when it may. */
  get noNewRoot(): string | null {
    return this.#options.noNewRoot;
  }

  /**
   * Creates and stores new root keys, with an attestation for whoever registers them (notes/kms.md section 7).
   * @throws ServiceError INVALID_ARGUMENT (domain; bootstrapped already; no new root allowed), MEASUREMENT_NOT_FOUND,
   *   NOT_READY or INTERNAL_ERROR in the context "KMS is not allowed to bootstrap"; EvidenceSourceError; KeyStoreError
   */
  async bootstrap(domain: string): Promise<BootstrapInfo> {
    checkDomain(domain);
    return this.#alone(() => this.#create(domain, 'KMS is not allowed to bootstrap', (keys) => this.#attestKeys(keys)));
  }

  /**
   * Bootstrap from the configuration. A KMS that is set to need no evidence may run outside a TEE, so it goes on
   * when it gets none.
   * @returns null if the keys have no attestation
   * @throws as `bootstrap`
   */
  async autoBootstrap(domain: string): Promise<BootstrapInfo | null> {
    checkDomain(domain);
    const { attestRpcCert, enforceSelfAuthorization } = this.#options;
    const attest = (keys: RootKeys): Promise<BootstrapInfo | null> =>
      this.#attestKeys(keys).catch((error: unknown) => {
        if (attestRpcCert || enforceSelfAuthorization || !(error instanceof EvidenceSourceError)) throw error;
        return null;
      });
    return this.#alone(() => this.#create(domain, 'KMS is not allowed to auto-bootstrap', attest));
  }

  /**
   * Becomes a replica of another KMS (notes/kms.md section 8).
   * @returns the secp256k1 root public key, 33 bytes
   * @throws ServiceError INVALID_ARGUMENT; KeyStoreError; as `receiveRootKeys`
   */
  async join({
    sourceUrl,
    domain,
    expectedRoot,
    launchTicket,
    token = '',
    rotate,
    leaked = false,
    signal,
  }: JoinRequest): Promise<Uint8Array> {
    checkDomain(domain);
    checkSourceUrl(sourceUrl);
    checkSourceToken(token);
    if (leaked && !rotate)
      throw invalidArgument('leaked needs rotate: only a new root marks the earlier ones as leaked');
    const { expectedRoots } = this.#options;
    const wanted = {
      sourceUrl,
      expectedRoots: rootsToExpect(expectedRoot, expectedRoots),
      launchTicket,
      token,
      signal,
    };
    const rotation = rotate ? JSON.stringify([sourceUrl, domain, wanted.expectedRoots, leaked]) : null;
    return this.#alone(async () => {
      // The answer has the evidence of the new root, and a repeated command must not overwrite that with an error.
      if (this.#made !== null && rotation !== null && rotation === this.#rotation) return this.#made.k256PublicKey;
      if (this.#made !== null) throw invalidArgument('KMS has already been onboarded');
      const { source, evidence, attestRpcCert, random, clock } = this.#options;
      assertAdmitsItself((await evidence.attest(NO_REPORT_DATA, { signal })).platform, this.#options);
      const now = clock();
      const received = await receiveRootKeys(wanted, { source, rules: this.#options, random, now });
      assertExpected([...received.earlier, received.keys], expectedRoots);
      const { keys, earlier, info } = rotate ? await this.#rotated(received, leaked) : { ...received, info: null };
      const own = attestRpcCert ? evidence : null;
      const stored = await storedKeySet(keys, { domain, evidence: own, info, earlier, now });
      const warnings = settingsWarnings(this.#options.settings, received.settingsDigest, sourceUrl);
      await this.#keep(
        { ...stored, served: received.served },
        { domain, k256PublicKey: keys.k256.publicKey, info, warnings },
        { sourceUrl },
      );
      this.#rotation = rotation;
      return keys.k256.publicKey;
    });
  }

  /** Stores the keys of a backup that `Restore` has verified. @throws ServiceError INVALID_ARGUMENT; KeyStoreError */
  restore({ tmpCaKey, roots }: BackedUpKeys, record: RestoreRecord, served: SentRecord): Promise<void> {
    const { backupId, domain, rootEpoch, warnings } = record;
    return this.#alone(async () => {
      if (this.#made !== null) throw invalidArgument('this KMS already has root keys');
      const { evidence, attestRpcCert, random, clock } = this.#options;
      const [now, newest] = [clock(), roots.at(-1)];
      if (newest === undefined) throw new TypeError('a backup has at least one root');
      const keys = certifiedRootKeys({ ...newest, tmpCaKey, rpcKey: randomP256Key(random) }, now);
      const earlier = roots.slice(0, -1).map((root) => certifiedRoot(root, now));
      const own = attestRpcCert ? evidence : null;
      const stored = await storedKeySet(keys, { domain, evidence: own, info: null, earlier, now });
      const made = { domain, k256PublicKey: keys.k256.publicKey, info: null, warnings };
      await this.#keep({ ...stored, served }, made, { backupId }, () =>
        this.#options.recordRestore(earlier[rootEpoch] ?? keys, record),
      );
    });
  }

  /** @throws ServiceError NOT_READY before there are keys */
  assertFinishable(): void {
    if (this.#made === null)
      throw new ServiceError('NOT_READY', 'KMS has no keys yet: call Bootstrap or Onboard first');
  }

  /** True when the policy accepts the stored roots, so that the KMS can serve them. Never rejects. */
  async isServable(): Promise<boolean> {
    if (this.#made === null) return false;
    const { store, authorizer } = this.#options;
    try {
      const [roots, wanted] = [loadRoots(await store.load()), await authorizer.currentRoot()];
      if (wanted === undefined) return roots.length === 1;
      if (wanted.rootEpoch < this.#servedEpoch) return false;
      return rootEpochHash(roots.slice(0, wanted.rootEpoch + 1)) === wanted.rootEpochHash;
    } catch {
      return false;
    }
  }

  async #rotated(received: ReceivedKeys, leaked: boolean): Promise<ReceivedKeys & { readonly info: BootstrapInfo }> {
    const { keys, earlier, registry, served } = received;
    const { evidence, persist, random, clock } = this.#options;
    const epoch = nextEpoch(registry, persist, leaked);
    if (served.rootHashes.length > epoch)
      throw invalidArgument(
        `the source has served root epoch ${epoch}, and an epoch never names a second key: activate that root again before you rotate`,
      );
    const root = await generateNextRoot(evidence, random, clock(), leaked);
    const info = bootstrapInfo(root, root.attestation);
    return { ...received, keys: { ...keys, ...root }, earlier: [...earlier, keys].slice(0, epoch), info };
  }

  async #create<T extends BootstrapInfo | null>(
    domain: string,
    refusal: string,
    attest: (keys: RootKeys) => Promise<T>,
  ): Promise<T> {
    const { evidence, attestRpcCert, enforceSelfAuthorization, noNewRoot, random, clock } = this.#options;
    if (this.#made !== null) throw invalidArgument('KMS has already been bootstrapped');
    if (noNewRoot !== null) throw invalidArgument(noNewRoot);
    if (enforceSelfAuthorization) await authorizeBootstrap(refusal, this.#options);
    await assertNoRootYet(refusal, this.#options.signOfRoot);
    const now = clock();
    const keys = generateRootKeys(random, now);
    const info = await attest(keys);
    const stored = await storedKeySet(keys, { domain, evidence: attestRpcCert ? evidence : null, info, now });
    await this.#keep(stored, { domain, k256PublicKey: keys.k256.publicKey, info }, 'new');
    return info;
  }

  /**
   * After an error the store decides whether it has taken the keys: it may have failed after writing them.
   * @param beforeFinish runs once it has them
   */
  async #keep(
    stored: StoredKeySet,
    made: MadeKeys,
    origin: KeyOrigin,
    beforeFinish?: () => Promise<void>,
  ): Promise<void> {
    const { store, remember, onStored } = this.#options;
    const kept = async (): Promise<void> => {
      await beforeFinish?.();
      this.#made = made;
      this.#servedEpoch = stored.served?.rootEpoch ?? 0;
      onStored(made.k256PublicKey, origin, made.warnings);
    };
    // First, so that no crash leaves the keys without their record.
    if (stored.served !== undefined) await remember(stored.served);
    try {
      await store.create(stored);
    } catch (error) {
      if ((await store.state().catch(() => 'empty')) === 'complete') await kept();
      throw error;
    }
    await kept();
  }

  async #attestKeys(keys: RootKeys): Promise<BootstrapInfo> {
    const reportData = bootstrapReportData(keys.rootCaKey.spki, keys.k256.publicKey);
    const attestation = await this.#options.evidence.attest(reportData);
    assertAdmitsItself(attestation.platform, this.#options);
    return bootstrapInfo(keys, encodeAttestation(attestation));
  }
}

function bootstrapInfo(root: Pick<RootKeys, 'rootCaKey' | 'k256'>, attestation: Uint8Array): BootstrapInfo {
  const measurement = aggregatedMeasurement(attestation);
  return { caPublicKey: root.rootCaKey.spki, k256PublicKey: root.k256.publicKey, attestation, measurement };
}
