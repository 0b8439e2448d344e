import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.js';
import { oneAtATime } from '../../cache/one-at-a-time.js';
import { hex } from '../../encoding/hex.js';
import { messageChain } from '../../errors/base.js';
import { invalidArgument } from '../../errors/service-error.js';
import type { AdmissionRules } from '../admit.js';
import type { CurrentRoot, KmsOperation, WantedEpochs } from '../app-authorizer.js';
import { rootEpochHash } from '../keyring.js';
import { generateNextRoot } from '../onboard/generate-keys.js';
import { checkSourceToken, checkSourceUrl } from '../onboard/join-request.js';
import type { KeySource } from '../onboard/key-source.js';
import { type ReceiveKeysRequest, receiveRootKeys } from '../onboard/receive-keys.js';
import { type OwnEvidence, ownBootInfo, verifyOwnEvidence } from '../own-evidence.js';
import { type EpochReport, epochReport } from './epoch-report.js';
import type { LiveKeyring } from './live-keyring.js';
import { nextEpoch } from './next-epoch.js';

export interface RotationServices {
  readonly config: { readonly enforceSelfAuthorization: boolean; readonly persist: boolean };
  /** With the policy itself: a KMS that lacks the current root must still be able to ask it. */
  readonly rules: AdmissionRules;
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly keySource: KeySource;
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
}

export type RootSource = Omit<ReceiveKeysRequest, 'expectedRoots'>;

/** What an administrator does in a rotation. Registering and activating a root are left to the owner of the policy. */
export class RootRotation {
  readonly #live: LiveKeyring;
  readonly #services: RotationServices;
  readonly #alone = oneAtATime();

  constructor(live: LiveKeyring, services: RotationServices) {
    this.#live = live;
    this.#services = services;
  }

  /** Never rejects: the roots are listed also while the policy is unavailable. */
  async report(): Promise<EpochReport> {
    const problems: string[] = [];
    const note = (what: string) => (error: unknown) => (problems.push(`${what}: ${messageChain(error)}`), null);
    const registry = await this.#ask('kms_serve').catch(note('the policy does not allow this KMS, or gives no answer'));
    if (registry) {
      await this.#live.activate(registry).catch(note(`root epoch ${registry.rootEpoch} cannot be activated`));
      const { latestRootEpoch: rootEpoch = 0 } = registry;
      // A contract starts each epoch with empty allow lists: activating it then would stop every replica.
      if (rootEpoch > registry.rootEpoch)
        await this.#ask('kms_export_keys', { rootEpoch }).catch(
          note(`this KMS is not allowed in root epoch ${rootEpoch}`),
        );
    }
    return epochReport(this.#live.keyring, registry, problems);
  }

  /**
   * Creates the next root, unless one is pending: a call whose answer was lost can be repeated.
   * @throws ServiceError INVALID_ARGUMENT; PolicyError, KeyStoreError, EvidenceSourceError
   */
  create(replace: boolean): Promise<void> {
    return this.#alone(async () => {
      const { config, evidence, random, clock } = this.#services;
      const registry = await this.#ask('kms_serve');
      if (registry !== undefined) await this.#live.activate(registry);
      const { keyring } = this.#live;
      keyring.assertCurrent(registry);
      if (keyring.epochs.length > keyring.currentEpoch + 1 && !replace) return;
      await this.#live.add(nextEpoch(registry, config.persist), await generateNextRoot(evidence, random, clock()));
    });
  }

  /** Stores the registered roots that `source` has and this KMS lacks. @throws as `receiveRootKeys`; KeyStoreError */
  async fetch(source: RootSource): Promise<void> {
    checkSourceUrl(source.sourceUrl);
    checkSourceToken(source.token ?? '');
    const { keySource, rules, random, clock } = this.#services;
    const live = this.#live;
    const request = { ...source, expectedRoots: [hex(live.keyring.at(0).k256.publicKey)] };
    const { keys, earlier, registry } = await receiveRootKeys(request, {
      source: keySource,
      rules,
      random,
      now: clock(),
    });
    const roots = [...earlier, keys];
    await this.#alone(async () => {
      for (const [epoch, root] of roots.entries())
        if (live.keyring.hashAt(epoch) !== rootEpochHash(roots.slice(0, epoch + 1))) await live.add(epoch, root);
    });
    if (registry !== undefined) await live.activate(registry);
    const missing = live.keyring.missing(registry);
    if (missing !== null) throw invalidArgument(`${source.sourceUrl} does not hold root epoch ${missing.epoch} either`);
  }

  async #ask(operation: KmsOperation, wanted?: WantedEpochs): Promise<CurrentRoot | undefined> {
    const { config, evidence, verifier, rules } = this.#services;
    const { authorizer, appraisal } = rules;
    if (!config.enforceSelfAuthorization) return authorizer.currentRoot?.();
    const info = await ownBootInfo(await verifyOwnEvidence(evidence, verifier), appraisal, authorizer);
    return (await authorizer.authorizeKms(info, operation, wanted)).epochs;
  }
}
