import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import type { SnpTcbRequirements } from '../../attestation/sev-snp/tcb-requirements.ts';

/** Operations, by the names that policy services know (notes/epochs.md section 9.1). */
export type AppOperation = 'app_get_key' | 'app_get_cert';
export type KmsOperation = 'kms_bootstrap' | 'kms_serve' | 'kms_export_keys' | 'kms_import_keys';

/** A generation of an application's keys: that of the root keys, and its own (spec/key-release.md section 2). */
export interface KeyEpochs {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** The keys that are released now to whoever asks for no others. */
export interface CurrentEpochs extends KeyEpochs {
  /** Covers the root keys up to `rootEpoch`; 32 bytes, lower-case hex. */
  readonly rootEpochHash: string;
  /** The newest root keys that are registered; later than `rootEpoch` while a rotation is prepared. */
  readonly latestRootEpoch: number;
  readonly latestRootEpochHash: string;
  /** The earliest root that an application stays on; missing where none stays. */
  readonly oldestRootEpoch?: number | undefined;
  /** True when a mistake in the policy may hide a stay. `oldestRootEpoch` is then 0. */
  readonly isStayUnreadable?: true;
}

export type CurrentRoot = Pick<CurrentEpochs, 'rootEpoch' | 'rootEpochHash'> &
  Partial<Pick<CurrentEpochs, 'latestRootEpoch' | 'latestRootEpochHash' | 'oldestRootEpoch' | 'isStayUnreadable'>>;

/** The oldest root in use. */
export function oldestRootOf({ rootEpoch, oldestRootEpoch = rootEpoch }: CurrentRoot): number {
  return Math.min(rootEpoch, oldestRootEpoch);
}

/** The epochs that a machine asks for; null, or missing, for the current one. */
export interface WantedEpochs {
  readonly rootEpoch?: number | null | undefined;
  readonly appEpoch?: number | null | undefined;
}

/** Data returned with a positive decision. */
export interface Authorization {
  /** Gateway application id passed on to applications; "" or "any" without a specific one. */
  readonly gatewayAppId: string;
  /** Which version of the policy decided, for the audit log; missing where it has none. */
  readonly policyVersion?: string | undefined;
  /** Under a contract: the head of each endpoint that voted for the decision, for the audit log. */
  readonly policyHeads?: readonly { readonly endpoint: string; readonly block: number; readonly hash: string }[];
  /** Missing where the policy has no numbers. */
  readonly policyRevision?: number | undefined;
  /** Missing where the policy knows only one generation. */
  readonly epochs?: CurrentEpochs;
  /** The root that the application stays on; missing where it follows the current one. */
  readonly appRootEpoch?: number | undefined;
  /** The application's keys up to this app epoch have leaked. */
  readonly leakedAppEpoch?: number | undefined;
  /** Only about a KMS: the roots up to this one have leaked, although no later root may say so yet. */
  readonly leakedRootEpoch?: number | undefined;
  /** The application gets keys and certificates on bound sessions only. */
  readonly requireSessionBinding?: boolean | undefined;
  /** Evidence that the application can order needs no proof. */
  readonly insecureKeysWithoutProof?: boolean | undefined;
  /** Further DNS names for its SVIDs. */
  readonly identityNames?: readonly string[] | undefined;
  /** The only audiences that its tokens may have; missing for any. */
  readonly tokenAudiences?: readonly string[] | undefined;
  /** The only key names that its agents serve; missing for any. */
  readonly declaredKeys?: readonly string[] | undefined;
}

/** Public information about the policy (notes/kms.md sections 13.4 and 15); null where it has none. */
export interface AuthorizerInfo {
  /** The current generation of root keys. */
  readonly rootEpoch: number | null;
  readonly gatewayAppId: string | null;
  readonly kmsContractAddress: string | null;
  readonly chainId: bigint | null;
  readonly appImplementation: string | null;
  readonly ethRpcUrl: string | null;
  /** How the chain is read, as JSON text without secrets. */
  readonly authApiInfo?: string | undefined;
  /** The meaning of a policy file, also of one behind `dstack policy serve`; 32 bytes, lower-case hex. */
  readonly policyDigest?: string | undefined;
  /** As in `Authorization`. */
  readonly policyRevision?: number | undefined;
}

/** A change of the policy that would allow a machine. */
export interface PolicyChange {
  /** Where: a place in the policy file, such as `apps`, or a contract. */
  readonly place: string;
  /** What to add there, or the function to call. */
  readonly text: string;
}

/** What a policy has against a machine, for its operator. */
export interface PolicyAdvice {
  /** Every reason that can be known without asking anybody. */
  readonly reasons: readonly Error[];
  readonly changes: readonly PolicyChange[];
  /** False unless the policy allows the OS image that the machine names. */
  readonly allowsImage: boolean;
}

/** The current epoch of an application and its last leaked one, by the policy. */
export interface NamedEpochs {
  readonly appEpoch: number;
  readonly leakedAppEpoch?: number | undefined;
}

/** How a KMS learns the epochs of a policy, and whether they can go back. */
export type EpochSource =
  | {
      /** A file, of which each replica has a copy. */
      readonly kind: 'listed';
      /** The current epoch of each application, by its id; undefined while the file is unusable. */
      appEpochs(): ReadonlyMap<string, number> | undefined;
      /** The ids of the applications that have an allowed version. */
      deployable(): readonly string[];
      /** The last leaked epoch of each marked application. */
      leakMarks(): ReadonlyMap<string, number>;
    }
  | {
      /** A service, which answers about one application at a time. */
      readonly kind: 'asked';
      /** A new request, outside the limits of public calls; null when the service does not know the application. */
      lookUp(appId: string): Promise<(NamedEpochs & Pick<Authorization, 'appRootEpoch'>) | null>;
      /** As in `Authorization`. It shares its request with `appEpoch`. */
      leakedAppEpoch(appId: string, sender: string): Promise<number | undefined>;
      /** As `leakMarks`, a page in each call. Only `dstack policy serve` lists any. */
      nextLeakMarks(): Promise<Record<string, number>>;
      /** Once that has met a service that lists none: a digest of its policy, or else of its URL. Otherwise "". */
      unlistedPolicy(): string;
    }
  | {
      /** A contract, which all replicas share and which cannot go back. Each question costs its providers. */
      readonly kind: 'monotonic';
      /** `currentRoot` by the newest block, whose entries may not be confirmed yet. */
      unconfirmedRoot(): Promise<CurrentRoot | undefined>;
      /** True only if the application's contract says that this app epoch does not list the version. */
      omitsVersion(version: Pick<BootInfo, 'appId' | 'composeHash'>, appEpoch: number): Promise<boolean>;
    };

/** Asks without a machine to decide about. */
export async function appEpochsBy(policy: AppAuthorizer, appId: string, sender: string): Promise<NamedEpochs> {
  const { epochSource: source } = policy;
  const [appEpoch, marked] = await Promise.all([
    policy.appEpoch(appId, sender),
    source.kind === 'asked' ? source.leakedAppEpoch(appId, sender) : undefined,
  ]);
  return { appEpoch, leakedAppEpoch: source.kind === 'listed' ? source.leakMarks().get(appId) : marked };
}

/**
 * Port: decides whether a measured machine may have keys. Every method throws unless the answer is a clear yes:
 * PolicyError NOT_REGISTERED (a clear no), PolicyError BACKEND_… (no answer), AppraisalError (unacceptable TCB). The
 * message of a clear no is the bare reason; callers put their context before it.
 */
export interface AppAuthorizer {
  /** True only in development mode, which allows every genuine machine; published in GetMeta. */
  readonly development: boolean;
  readonly epochSource: EpochSource;
  authorizeApp(bootInfo: BootInfo, operation: AppOperation, wanted?: WantedEpochs): Promise<Authorization>;
  authorizeKms(bootInfo: BootInfo, operation: KmsOperation, wanted?: WantedEpochs): Promise<Authorization>;
  /**
   * The current one of an application (20 bytes, lower-case hex), up to a second old; 0 unless the policy knows another.
   * @param sender who wants to know; see caller/peer-key.ts
   * @throws ServiceError RESOURCE_EXHAUSTED, too
   */
  appEpoch(appId: string, sender: string): Promise<number>;
  /** As in `Authorization`, and otherwise as `appEpoch`. */
  appRootEpoch(appId: string, sender: string): Promise<number | undefined>;
  /** Asks about no machine; undefined where the policy knows no epochs. */
  currentRoot(): Promise<CurrentRoot | undefined>;
  /** True when the policy decides by the calls of dstack 0.6.4, which word a denial differently. Never throws. */
  hasEpochs(): Promise<boolean>;
  /** The minimum firmware of SEV-SNP machines, which the KMS applies itself. */
  sevSnpTcbRequirements(): Promise<SnpTcbRequirements>;
  /** True when the policy is asked with `BootInfo.legacyDeviceId` in place of the device id. Never throws. */
  usesLegacyDeviceIds(): Promise<boolean>;
  info(): Promise<AuthorizerInfo>;
  /** @param refusal why the machine was refused, by this policy or by an earlier check */
  advise(as: 'app' | 'kms', bootInfo: BootInfo, refusal: Error): PolicyAdvice;
}

/** The same policy as a plain object, for wrappers that replace some of its methods. */
export function forwardingTo(authorizer: AppAuthorizer): AppAuthorizer {
  return {
    development: authorizer.development,
    epochSource: authorizer.epochSource,
    authorizeApp: (...question) => authorizer.authorizeApp(...question),
    authorizeKms: (...question) => authorizer.authorizeKms(...question),
    appEpoch: (...question) => authorizer.appEpoch(...question),
    appRootEpoch: (...question) => authorizer.appRootEpoch(...question),
    currentRoot: () => authorizer.currentRoot(),
    hasEpochs: () => authorizer.hasEpochs(),
    sevSnpTcbRequirements: () => authorizer.sevSnpTcbRequirements(),
    usesLegacyDeviceIds: () => authorizer.usesLegacyDeviceIds(),
    info: () => authorizer.info(),
    advise: (...refusal) => authorizer.advise(...refusal),
  };
}

/** Port: tells which key names exist. By default every well-formed name does (spec/api.md section 2.1). */
export interface KeyNames {
  /**
   * True when key `name` of the application (20 bytes, lower-case hex) may be derived.
   * @throws PolicyError BACKEND_…
   */
  exists(appId: string, name: string): Promise<boolean>;
}

/** Every well-formed name exists. */
export const ANY_KEY_NAME: KeyNames = { exists: async () => true };
