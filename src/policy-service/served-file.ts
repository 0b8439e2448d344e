import { isDeepStrictEqual } from 'node:util';
import type { BootInfo } from '../attestation/evidence/boot-info.ts';
import { allowedPlatforms } from '../attestation/platform-rules.ts';
import { MalformedRules } from '../lib/errors/policy-error.ts';
import type { Authorization } from '../kms/authorization/app-authorizer.ts';
import { isDenial } from '../kms/authorization/denial.ts';
import { leakMarksOf } from '../kms/policy/file/file-epochs.ts';
import { FilePolicy, type PolicySource } from '../kms/policy/file/file-policy.ts';
import { APP_DEFAULTS, type AppRules, type GeneralRules, malformedFields } from '../kms/policy/file/policy-format.ts';

export interface Question {
  readonly as: 'app' | 'kms';
  readonly info: BootInfo;
  readonly operation: string | undefined;
  readonly rootEpoch: number | null | undefined;
}

const MARKS_PER_PAGE = 1_000;
const NO_ROOTS = '00'.repeat(32);
/** In a file, an empty list of minimums refuses every CPU. In the protocol it sets none, so this one stands for it. */
const NO_CPU = [{ cpuid: 'ffffffff', bootloader: 255, tee: 255, snp: 255, microcode: 255, fmc: 255 }];

/** The answers of `dstack policy serve`, as JSON. Every method throws PolicyError BACKEND_… when it cannot decide. */
export class ServedFile {
  readonly #file: PolicySource;
  readonly #policy: FilePolicy;

  constructor(file: PolicySource) {
    this.#file = file;
    this.#policy = new FilePolicy(file, 'service');
  }

  assertWhole(): void {
    if (Object.values(this.#file.read()).includes(null)) throw this.#file.problem;
  }

  async describe(): Promise<object> {
    const [info, roots] = await Promise.all([this.#policy.info(), this.#policy.currentRoot()]);
    const { apps } = this.#file.read();
    return {
      status: 'ok',
      gatewayAppId: info.gatewayAppId,
      kmsContractAddr: info.kmsContractAddress,
      chainId: Number(info.chainId),
      appImplementation: info.appImplementation,
      // Upstream's KMS 0.5.2 and 0.5.3 demand this name.
      appAuthImplementation: info.appImplementation,
      rootEpoch: roots?.rootEpoch,
      rootEpochHash: roots?.rootEpochHash,
      rootCaPubkey: roots && this.#file.read().general?.rootEpochs[roots.rootEpoch]?.caPubkey,
      roots: roots ?? null,
      policyDigest: info.policyDigest,
      // Tells commands that this service can read `platforms` and `gcpProjects`.
      platformRules: true,
      hasApplications: apps === null ? undefined : apps.size > 0,
    };
  }

  /** null for an unknown application. */
  appEpochs(appId: string): object | null {
    const entry = this.#policy.entry(appId);
    if (entry === undefined) return null;
    const { currentAppEpoch, rootEpoch: appRootEpoch, leak } = entry;
    return { currentAppEpoch, appRootEpoch, leakedAppEpoch: leak?.appEpoch };
  }

  /** The marks of leaks, by application. The first page follows the last. */
  leaks(page: number): object {
    const { apps } = this.#file.read();
    if (apps === null) throw this.#file.problem;
    const marks = [...leakMarksOf(apps)];
    const pages = Math.ceil(marks.length / MARKS_PER_PAGE);
    return { leaks: Object.fromEntries(marks.filter((_, at) => at % pages === page % pages)) };
  }

  async snpMinimum(): Promise<object> {
    const list = await this.#policy.sevSnpTcbRequirements();
    return { requirements: list === null ? '' : JSON.stringify(list.length === 0 ? NO_CPU : list) };
  }

  async key(appId: string, name: string): Promise<object> {
    return { exists: await this.#policy.exists(appId, name) };
  }

  /** For a KMS with the calls of kms/policy/webhook/file-calls.ts. */
  async decide(question: Question): Promise<object> {
    const entry = this.#entryOf(question);
    const namesPlatforms = typeof entry === 'object' ? allowedPlatforms(entry) !== null : undefined;
    return { ...(await this.#decide(question, entry)), namesPlatforms };
  }

  async #decide(question: Question, entry: AppRules | string | undefined): Promise<object> {
    try {
      // A KMS refuses a member of `allowed` that it does not know, so the revision and later members stand beside it.
      const {
        policyRevision: _revision,
        insecureKeysWithoutProof,
        leakedRootEpoch,
        ...allowed
      } = await this.#authorize(question);
      return { allowed, insecureKeysWithoutProof, leakedRootEpoch };
    } catch (error) {
      if (error instanceof MalformedRules && typeof entry === 'string') return { malformed: malformedFields(entry) };
      if (!isDenial(error)) throw error;
      const advice = this.#policy.advise(question.as, question.info);
      return { denied: reasonOf(error), advice: { ...advice, reasons: advice.reasons.filter(isDenial).map(reasonOf) } };
    }
  }

  /** For upstream's KMS (notes/epochs.md section 8). Without roots, this denial makes it turn to `bootAuth`. */
  async authorize(question: Question): Promise<object> {
    const { allowed, reason } = await this.#forOlderKms(question);
    const roots = allowed === undefined ? await this.#policy.currentRoot() : allowed.epochs;
    const lacksRoots = roots === undefined && question.operation !== 'kms_bootstrap';
    return {
      authorized: allowed !== undefined && !lacksRoots,
      rejectionReason: lacksRoots ? 'Root epoch not registered' : reason,
      gatewayAppId: allowed?.gatewayAppId ?? '',
      currentRootEpoch: roots?.rootEpoch ?? 0,
      currentRootEpochHash: roots?.rootEpochHash ?? NO_ROOTS,
      latestRootEpoch: roots?.latestRootEpoch ?? 0,
      latestRootEpochHash: roots?.latestRootEpochHash ?? NO_ROOTS,
      currentAppEpoch: allowed?.epochs?.appEpoch ?? 0,
    };
  }

  /** A KMS that asks this way releases the keys of epoch 0 (notes/kms.md section 15). */
  async bootAuth(question: Question): Promise<object> {
    const { allowed, reason } = await this.#forOlderKms(question);
    const { rootEpoch = 0, appEpoch = 0 } = allowed?.epochs ?? {};
    const isRotated = rootEpoch + appEpoch > 0;
    return {
      isAllowed: allowed !== undefined && !isRotated,
      reason: isRotated ? 'the KMS asks by bootAuth, and would ignore currentRootEpoch and currentAppEpoch' : reason,
      gatewayAppId: allowed?.gatewayAppId ?? '',
    };
  }

  async #forOlderKms(question: Question): Promise<{ readonly allowed?: Authorization; readonly reason: string }> {
    const [entry, { general }] = [this.#entryOf(question), this.#file.read()];
    const ignored = ignoredFields(question, general, entry);
    if (ignored.length > 0)
      return {
        reason: `this KMS would ignore ${ignored.join(', ')} of the policy: it must be dstack-node, and use the calls below /file/`,
      };
    try {
      return { allowed: await this.#authorize(question), reason: '' };
    } catch (error) {
      if (isDenial(error)) return { reason: error.message };
      throw error;
    }
  }

  #entryOf({ as, info }: Question): AppRules | string | undefined {
    return as === 'app' ? this.#file.read().apps?.get(info.appId) : undefined;
  }

  #authorize({ as, info, rootEpoch }: Question): Promise<Authorization> {
    return as === 'app' ? this.#policy.authorizeApp(info) : this.#policy.authorizeKms(info, undefined, { rootEpoch });
  }
}

const reasonOf = ({ code, message }: { readonly code: string; readonly message: string }) => ({ code, message });

/** True for a field that only the calls below /file/ enforce. A new field does not compile without a row. */
const NEEDS_FILE_CALLS: Readonly<Record<keyof AppRules, boolean>> = {
  composeHashes: false,
  devices: false,
  allowAnyDevice: false,
  osImages: false,
  platforms: false,
  // Upstream's KMS sends no project, and the rule itself then denies each machine on GCP.
  gcpProjects: false,
  launchTickets: false,
  currentAppEpoch: false,
  // Upstream's KMS demands no proof.
  insecureKeysWithoutProof: false,
  requireSessionBinding: true,
  identityNames: true,
  tokenAudiences: true,
  rootEpoch: true,
  leak: true,
  declaredKeys: true,
  enforceDeclaredKeys: true,
  minimumGpus: true,
  minimumGpuDriver: true,
  minimumGpuVbios: true,
};

/** The fields that concern this machine, and that the KMS which asks is not known to apply. */
function ignoredFields({ info }: Question, general: GeneralRules | null, entry?: AppRules | string): string[] {
  const hasMinimum = info.teeVariant === 'dstack-amd-sev-snp' && Boolean(general?.sevSnpTcbRequirements);
  const isSet = (field: keyof AppRules): boolean =>
    typeof entry === 'object' && entry[field] !== false && !isDeepStrictEqual(entry[field], APP_DEFAULTS[field]);
  const fields = Object.keys(NEEDS_FILE_CALLS) as (keyof AppRules)[];
  return [
    ...fields.filter((field) => isSet(field) && NEEDS_FILE_CALLS[field]),
    ...(hasMinimum ? ['sevSnpTcbRequirements'] : []),
  ];
}
