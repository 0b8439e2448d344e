import { hash } from 'node:crypto';
import { z } from 'zod';
import { type BootInfo, withLegacyDeviceId } from '../../../attestation/evidence/boot-info.ts';
import { hexText } from '../../../lib/config/values.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type {
  AppAuthorizer,
  AppOperation,
  Authorization,
  KeyNames,
  KmsOperation,
  WantedEpochs,
} from '../../authorization/app-authorizer.ts';
import { boundedAppEpochs } from '../app-epochs.ts';
import { contractAdvice, type RefusedEpochs } from '../contract-advice.ts';
import type { SeenRevision } from '../seen-revision.ts';
import type { SignOfRoot } from '../sign-of-root.ts';
import type { Failover } from './failover.ts';
import { FileCalls, fileRootsResponse, signOfRootIn } from './file-calls.ts';
import { SharedRequests } from './shared-requests.ts';
import { withOriginsOnly } from './shown-text.ts';
import { appEpochResponse, authorizeCall, bootAuthCall, currentRootResponse, hasFileCalls } from './webhook-calls.ts';
import { createWebhookExchange, withRevision } from './webhook-exchange.ts';
import { type WebhookGeneration, WebhookGenerations } from './webhook-generation.ts';
import { publishedSnpMinimum } from './webhook-snp-minimum.ts';

const DEFAULT_TIMEOUT_MS = 10_000;

type AppEpochs = z.infer<typeof appEpochResponse>;
const FIRST_EPOCH: AppEpochs = { currentAppEpoch: 0 };

/**
 * Texts with which upstream's auth services report that they could not read their chain: the current ones one sentence,
 * those of 0.5 the error of their Ethereum library or of the system (notes/kms.md section 16).
 */
const CHAIN_OUTAGE_TEXTS = [
  /^authorization backend unavailable$/i,
  /\bcode=(NETWORK_ERROR|SERVER_ERROR|TIMEOUT|UNKNOWN_ERROR|BAD_DATA)\b/,
  /^(HTTP request failed|The request took too long to respond|RPC Request failed)\./,
  /\b(ECONNREFUSED|ECONNRESET|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH)\b/,
];

const about = z.object({
  status: z.string(),
  kmsContractAddr: z.string(),
  gatewayAppId: z.string(),
  chainId: z.number().int().min(0).max(Number.MAX_SAFE_INTEGER),
  appImplementation: z.string(),
  rootEpoch: z.int().min(0).nullish(),
  // The KMS shows these two to anybody, and the path or query of a provider's URL may hold an API key.
  ethRpcUrl: z.string().transform(withOriginsOnly).nullish(),
  authApiInfo: z
    .union([z.string(), z.looseObject({}).transform((info) => JSON.stringify(info))])
    .transform(withOriginsOnly)
    .optional()
    .catch(undefined),
  policyDigest: hexText(32).optional().catch(undefined),
});

export interface WebhookOptions {
  /** `core.auth_api.webhook.url`. */
  readonly url: string;
  /** `core.auth_api.webhook.ca`: the only CAs that may vouch for the service, PEM. By default those of Node do. */
  readonly ca?: readonly string[] | undefined;
  /** For the User-Agent header. */
  readonly version: string;
  /** By which calls it is asked (`core.auth_api.webhook.calls`); "auto", the default, to find out. */
  readonly calls?: 'auto' | WebhookGeneration;
  /** The device id that it gets for Nitro Enclaves; by default the legacy one unless it has the newer calls. */
  readonly nitroDeviceId?: 'pcr4' | 'legacy' | undefined;
  /** Told which calls decide, at the first decision and after a change. */
  readonly onGeneration?: (generation: WebhookGeneration) => void;
  /** Gets the JSON of each response, whatever its status. */
  readonly onAnswer?: (json: unknown) => void;
  /** Holds each answer against the revisions before it. */
  readonly seen?: SeenRevision;
  /** For a caller that also probes the service. */
  readonly failover?: Failover;
  /** Part of the requests for epochs of applications that one sender may cause (default a quarter). */
  readonly peerShare?: number;
  /** Milliseconds for a whole exchange (default 10 s). */
  readonly timeoutMs?: number;
  /** Milliseconds, by default a monotonic clock. */
  readonly now?: () => number;
}

interface WebhookPolicy extends AppAuthorizer, KeyNames {
  /** Another party's service can name a root, but lists no applications. @throws PolicyError BACKEND_… */
  signOfRoot(): Promise<SignOfRoot>;
}

/**
 * Asks an auth API for each decision (notes/kms.md section 15, notes/epochs.md section 8). No redirects, no
 * caching, and any failure is a refusal. Identical requests are sent one at a time.
 */
export function createWebhookPolicy({
  url,
  ca,
  version,
  calls = 'auto',
  nitroDeviceId,
  onGeneration = () => undefined,
  onAnswer,
  seen,
  failover,
  timeoutMs = DEFAULT_TIMEOUT_MS,
  peerShare = 0.25,
  now,
}: WebhookOptions): WebhookPolicy {
  const exchange = createWebhookExchange(url, version, timeoutMs, onAnswer, ca, seen, failover);
  const requests = new SharedRequests();
  const file = new FileCalls(exchange);
  const urlDigest = hash('sha256', new URL(url).origin + new URL(url).pathname);
  const generations = new WebhookGenerations(exchange, { onChange: onGeneration, now });
  const generation = async (): Promise<WebhookGeneration> => (calls === 'auto' ? generations.current() : calls);
  const hasNewerCalls = (): boolean => calls === 'authorize' || generations.hasNewerCalls;
  const isLegacy = (): boolean => (nitroDeviceId === undefined ? !hasNewerCalls() : nitroDeviceId === 'legacy');
  const sent = (info: BootInfo): BootInfo => (isLegacy() ? withLegacyDeviceId(info) : info);
  const refused = new WeakMap<Error, RefusedEpochs>();
  const decide = async (
    as: 'app' | 'kms',
    info: BootInfo,
    operation: AppOperation | KmsOperation,
    wanted?: WantedEpochs,
  ): Promise<Authorization> => {
    if (file.areOffered) return file.decide(as, info, wanted);
    // A bootstrap needs no registered roots, and the older calls refuse it where tickets are required.
    const isNewer = (await generation()) === 'authorize' || (operation === 'kms_bootstrap' && hasNewerCalls());
    const call = isNewer ? authorizeCall(as, sent(info), operation, wanted) : bootAuthCall(as, sent(info));
    const answer = await requests.ask(`${call.path} ${call.body}`, () => exchange(call.path, call.body));
    if (isNewer && hasFileCalls(answer)) {
      file.areOffered = file.areInForce = true;
      return file.decide(as, info, wanted);
    }
    const response = answer.read(call.response);
    file.areInForce = file.areOffered;
    const { isAllowed, reason, ...authorization } = response;
    if (isAllowed) return withRevision(authorization, answer);
    if (isChainOutage(response)) throw chainOutage(answer.shown(reason));
    const refusal = new PolicyError('NOT_REGISTERED', answer.shown(reason));
    refused.set(refusal, { current: authorization.epochs, wanted });
    throw refusal;
  };
  const askAbout = (appId: string): ReturnType<typeof exchange> => {
    const path = `app/0x${appId}`;
    return requests.ask(path, () => exchange(path, null));
  };
  const askEpochs = async (appId: string): Promise<AppEpochs> => {
    const response = await askAbout(appId);
    // Services with a file know those in it only.
    return response.status === 404 ? FIRST_EPOCH : response.read(appEpochResponse);
  };
  const bounded = boundedAppEpochs(askEpochs, peerShare, now);
  const epochsOf = async (appId: string, sender: string): Promise<AppEpochs> =>
    (await generation()) === 'bootAuth' ? FIRST_EPOCH : bounded(appId, sender);
  return {
    development: false,
    authorizeApp: (...request) => decide('app', ...request),
    authorizeKms: (...request) => decide('kms', ...request),
    appEpoch: async (appId, sender) => (await epochsOf(appId, sender)).currentAppEpoch,
    appRootEpoch: async (appId, sender) => (await epochsOf(appId, sender)).appRootEpoch,
    epochSource: {
      kind: 'asked',
      async lookUp(appId) {
        const response = await askAbout(appId);
        if (response.status === 404) return null;
        const { currentAppEpoch, leakedAppEpoch, appRootEpoch } =
          (await generation()) === 'bootAuth' ? FIRST_EPOCH : response.read(appEpochResponse);
        return { appEpoch: currentAppEpoch, leakedAppEpoch, appRootEpoch };
      },
      leakedAppEpoch: async (appId, sender) => (await epochsOf(appId, sender)).leakedAppEpoch,
      nextLeakMarks: () => file.nextLeakMarks(),
      unlistedPolicy: () => (file.listsNoLeaks ? urlDigest : ''),
    },
    async currentRoot() {
      if ((await generation()) === 'bootAuth') return undefined;
      const response = await exchange('', null);
      return hasFileCalls(response) ? response.read(fileRootsResponse) : response.read(currentRootResponse);
    },
    async signOfRoot() {
      const response = await exchange('', null);
      if (hasFileCalls(response) || file.areInForce) return signOfRootIn(response);
      // The older calls know no roots, and a service with only those need not describe itself.
      if ([404, 405].includes(response.status) && (await generation()) === 'bootAuth') return null;
      return response.read(currentRootResponse) === undefined ? null : 'root';
    },
    // A decision comes before this question, and has found out which service answers.
    exists: async (appId, name) => !file.areInForce || file.exists(appId, name),
    hasEpochs: async () => (calls === 'auto' ? generations.known : calls) === 'authorize',
    sevSnpTcbRequirements: publishedSnpMinimum(exchange, now),
    async usesLegacyDeviceIds() {
      // A service that does not answer counts as what it was last found to be.
      await generation().catch(() => undefined);
      return isLegacy();
    },
    advise: (as, info, refusal) =>
      file.areOffered
        ? file.advise(refusal)
        : contractAdvice(as, sent(info), refusal, hasNewerCalls() ? (refused.get(refusal) ?? {}) : null),
    async info() {
      const answer = await requests.ask('', () => exchange('', null));
      const response = answer.read(about);
      const info = {
        gatewayAppId: response.gatewayAppId,
        kmsContractAddress: response.kmsContractAddr,
        chainId: BigInt(response.chainId),
        appImplementation: response.appImplementation,
        ethRpcUrl: response.ethRpcUrl || null,
        rootEpoch: response.rootEpoch ?? null,
        authApiInfo: response.authApiInfo,
        policyDigest: response.policyDigest,
      };
      return withRevision(info, answer);
    },
  };
}

/** The text is that of upstream's services. The cause is for the log. */
function chainOutage(reason: string): PolicyError {
  const cause = new Error(reason);
  return new PolicyError('BACKEND_CHAIN_UNAVAILABLE', 'authorization backend unavailable', { cause });
}

/**
 * True when a denial means that the auth service had no decision from its chain. Upstream's services then leave the
 * gateway out. The text alone could come from the contract of an application, whose owner writes it.
 */
function isChainOutage(denial: { readonly reason: string; readonly gatewayAppId: string }): boolean {
  return denial.gatewayAppId === '' && CHAIN_OUTAGE_TEXTS.some((text) => text.test(denial.reason));
}
