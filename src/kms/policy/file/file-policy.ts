import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { allowedPlatforms } from '../../../attestation/platform-rules.ts';
import type { SnpTcbRequirements } from '../../../attestation/sev-snp/tcb-requirements.ts';
import { namingFields, PolicyError } from '../../../lib/errors/policy-error.ts';
import type {
  AppAuthorizer,
  Authorization,
  CurrentRoot,
  EpochSource,
  KeyNames,
  KmsOperation,
  PolicyAdvice,
  WantedEpochs,
} from '../../authorization/app-authorizer.ts';
import { appEpochsOf, epochsOf, leakMarksOf, registeredRoots } from './file-epochs.ts';
import { allowsImage, appDenialReasons, kmsDenialReasons } from './file-denial-reasons.ts';
import { uncontestedNames } from './identity-names.ts';
import { defaultPlatformReasons, enclaveImageReasons } from './platform-denial-reasons.ts';
import { policyDigest } from './policy-digest.ts';
import { type AppRules, malformedFields, type PolicyParts } from './policy-format.ts';
import type { Revision } from '../../authorization/revision.ts';
import type { SignOfRoot } from '../sign-of-root.ts';
import { oldestStay } from './stays.ts';

/** A policy file, or one reading of it. */
export interface PolicySource {
  /** The parts in force. @throws PolicyError BACKEND_… */
  read(): PolicyParts;
  /** Why a part is null. */
  readonly problem: PolicyError;
  /** Of the text that was read last. */
  readonly sha256: string;
  readonly revision?: Revision;
}

/**
 * Release policy from a JSON file, read again whenever it changes. A refused caller gets the first reason, the operator
 * all of them.
 */
export class FilePolicy implements AppAuthorizer, KeyNames {
  readonly development = false;
  readonly epochSource: EpochSource = {
    kind: 'listed',
    appEpochs: () => {
      const apps = this.#usableApps();
      return apps && appEpochsOf(apps);
    },
    deployable: () =>
      [...(this.#usableApps() ?? [])].flatMap(([id, entry]) =>
        typeof entry !== 'string' && entry.composeHashes.length > 0 ? [id] : [],
      ),
    leakMarks: () => leakMarksOf(this.#usableApps() ?? new Map()),
  };
  readonly #file: PolicySource;
  readonly #reader: 'kms' | 'service';

  /** @param reader a service leaves the default platforms to the KMS that asks it */
  constructor(file: PolicySource, reader: 'kms' | 'service' = 'kms') {
    this.#file = file;
    this.#reader = reader;
  }

  authorizeApp(info: BootInfo): Promise<Authorization> {
    return this.#authorize('app', info);
  }

  authorizeKms(info: BootInfo, _operation?: KmsOperation, wanted?: WantedEpochs): Promise<Authorization> {
    return this.#authorize('kms', info, wanted);
  }

  /** @throws PolicyError BACKEND_… */
  entry(appId: string): AppRules | undefined {
    return wellFormed(this.#part('apps').get(appId));
  }

  async appEpoch(appId: string): Promise<number> {
    return this.entry(appId)?.currentAppEpoch ?? 0;
  }

  async appRootEpoch(appId: string): Promise<number | undefined> {
    return this.entry(appId)?.rootEpoch;
  }

  async currentRoot(): Promise<CurrentRoot | undefined> {
    const { general, apps } = this.#file.read();
    if (general === null) throw this.#file.problem;
    const roots = registeredRoots(general);
    return roots && { ...roots, ...oldestStay(apps) };
  }

  /** A malformed or revoked entry counts too. @throws PolicyError BACKEND_… */
  signOfRoot(): SignOfRoot {
    if (this.#part('general').rootEpochs.length > 0) return 'root';
    return this.#part('apps').size > 0 ? 'application' : null;
  }

  #usableApps(): NonNullable<PolicyParts['apps']> | undefined {
    try {
      return this.#part('apps');
    } catch {
      // An unusable file has a readiness check of its own.
      return undefined;
    }
  }

  hasEpochs(): Promise<boolean> {
    return this.currentRoot().then(Boolean, () => false);
  }

  async usesLegacyDeviceIds(): Promise<boolean> {
    return false;
  }

  async sevSnpTcbRequirements(): Promise<SnpTcbRequirements> {
    return this.#part('general').sevSnpTcbRequirements;
  }

  /** @throws PolicyError BACKEND_… */
  advise(as: 'app' | 'kms', info: BootInfo): PolicyAdvice {
    const { denialReasons, imageAllowed } = this.#judge(as, info);
    return {
      reasons: denialReasons.map(({ error }) => error),
      changes: denialReasons.flatMap(({ change }) => (change === null ? [] : [change])),
      allowsImage: imageAllowed,
    };
  }

  async info() {
    const general = this.#part('general');
    const { gatewayAppId, kmsContractAddr, chainId, appImplementation } = general;
    return {
      gatewayAppId,
      kmsContractAddress: kmsContractAddr,
      chainId: BigInt(chainId),
      appImplementation,
      ethRpcUrl: null,
      rootEpoch: registeredRoots(general)?.rootEpoch ?? null,
      policyDigest: policyDigest(this.#file.read()),
      ...this.#numbered,
    };
  }

  async exists(appId: string, name: string): Promise<boolean> {
    return this.entry(appId)?.declaredKeys?.includes(name) ?? true;
  }

  get #numbered(): { readonly policyRevision?: number } {
    const number = this.#file.revision?.number ?? 0;
    return number === 0 ? {} : { policyRevision: number };
  }

  #part<Name extends keyof PolicyParts>(name: Name): NonNullable<PolicyParts[Name]> {
    const part = this.#file.read()[name];
    if (part === null) throw this.#file.problem;
    return part;
  }

  async #authorize(as: 'app' | 'kms', info: BootInfo, wanted: WantedEpochs = {}): Promise<Authorization> {
    const { general, apps, entry, denialReasons, identityNames = [] } = this.#judge(as, info);
    const [first] = denialReasons;
    if (first !== undefined) throw first.error;
    return {
      gatewayAppId: general.gatewayAppId,
      policyVersion: this.#file.sha256,
      ...this.#numbered,
      ...(entry?.requireSessionBinding === true ? { requireSessionBinding: true } : {}),
      ...(entry?.insecureKeysWithoutProof ? { insecureKeysWithoutProof: true } : {}),
      ...(identityNames.length === 0 ? {} : { identityNames }),
      ...(entry?.tokenAudiences ? { tokenAudiences: entry.tokenAudiences } : {}),
      ...(entry?.enforceDeclaredKeys && entry.declaredKeys ? { declaredKeys: entry.declaredKeys } : {}),
      ...epochsOf(general, apps, entry, wanted),
    };
  }

  #judge(as: 'app' | 'kms', info: BootInfo) {
    const { general, kms, apps } = this.#file.read();
    if (general === null) throw this.#file.problem;
    if (as === 'kms') {
      if (kms === null) throw this.#file.problem;
      return {
        general,
        apps,
        denialReasons: kmsDenialReasons(info, general, kms),
        imageAllowed: allowsImage(info, general),
      };
    }
    if (apps === null) throw this.#file.problem;
    const entry = wellFormed(apps.get(info.appId));
    const hasDefault = this.#reader === 'kms' && entry !== undefined && allowedPlatforms(entry) === null;
    const misplaced = hasDefault ? defaultPlatformReasons(info) : [];
    return {
      general,
      apps,
      entry,
      identityNames: uncontestedNames(apps, entry?.identityNames ?? []),
      denialReasons:
        misplaced.length > 0
          ? misplaced
          : [...appDenialReasons(info, general, entry), ...enclaveImageReasons(info, apps)],
      imageAllowed: misplaced.length === 0 && allowsImage(info, general, entry),
    };
  }
}

/** Throws for a malformed entry, which neither allows nor denies. */
function wellFormed(entry: AppRules | string | undefined): AppRules | undefined {
  if (typeof entry !== 'string') return entry;
  const error = new PolicyError('BACKEND_ANSWER_INVALID', `malformed entry of the policy file: ${entry}`);
  throw namingFields(error, malformedFields(entry));
}
