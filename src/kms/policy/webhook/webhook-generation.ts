import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { SharedRequests } from './shared-requests.ts';
import { authorizeResponse, authorizeCall, bootAuthResponse, type Decision, hasFileCalls } from './webhook-calls.ts';
import type { WebhookResponse, WebhookExchange } from './webhook-exchange.ts';

/** Calls for a decision: those since dstack 0.6.4, which know launch tickets, and those before. */
export type WebhookGeneration = 'authorize' | 'bootAuth';

/** Milliseconds after which an auth service that knew only the older calls is asked again. */
const LOOK_AGAIN_MS = 10_000;

/** No machine: what a caller sends must not decide which calls are made for it. */
export const NOBODY: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: '00'.repeat(32),
  osImageHash: '00'.repeat(32),
  mrSystem: '00'.repeat(32),
  appId: '00'.repeat(20),
  composeHash: '00'.repeat(32),
  instanceId: '',
  deviceId: '00'.repeat(32),
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};

/** A service that has the call gives these too: it objects to what was sent, or to the moment. */
const NOT_ABOUT_THE_CALL: ReadonlySet<number> = new Set([400, 408, 422, 425, 429]);

export interface WebhookGenerationsOptions {
  readonly onChange: (generation: WebhookGeneration) => void;
  /** Milliseconds, by default a monotonic clock. */
  readonly now?: (() => number) | undefined;
}

/**
 * Finds out which calls decide. Once the newer ones did, the older ones are never made again by this process: an auth
 * service, or a proxy before it, that forgets them stops releases, but cannot take back what only they check.
 */
export class WebhookGenerations {
  /** The one found last; null before the first look. */
  known: WebhookGeneration | null = null;
  /** True once the service has answered a newer call, also if no roots were registered. */
  hasNewerCalls = false;
  #lookedAt = 0;
  readonly #exchange: WebhookExchange;
  readonly #onChange: (generation: WebhookGeneration) => void;
  readonly #now: () => number;
  readonly #looks = new SharedRequests();

  constructor(exchange: WebhookExchange, { onChange, now = () => performance.now() }: WebhookGenerationsOptions) {
    this.#exchange = exchange;
    this.#onChange = onChange;
    this.#now = now;
  }

  /** @throws PolicyError BACKEND_UNAVAILABLE when it cannot be found out */
  async current(): Promise<WebhookGeneration> {
    const isFresh = this.known === 'authorize' || this.#now() - this.#lookedAt <= LOOK_AGAIN_MS;
    return this.known !== null && isFresh ? this.known : this.#looks.ask('', () => this.#look());
  }

  async #look(): Promise<WebhookGeneration> {
    const { path, body } = authorizeCall('app', NOBODY, 'app_get_key');
    const response = await this.#exchange(path, body);
    const decision = decisionIn(path, response);
    this.hasNewerCalls ||= decision !== null;
    const found = decision === null || (hasNoRoots(decision) && !hasFileCalls(response)) ? 'bootAuth' : 'authorize';
    this.#lookedAt = this.#now();
    // Two looks can overlap, and the later response may be the older one.
    if (this.known === 'authorize' || this.known === found) return this.known;
    this.known = found;
    this.#onChange(found);
    return found;
  }
}

/** The response to a newer call; null from a service without it. */
function decisionIn(path: string, response: WebhookResponse): Decision | null {
  if (hasFileCalls(response)) return response.read(authorizeResponse);
  const decision = authorizeResponse.safeParse(response.json);
  if (decision.success) return decision.data;
  if (isWithoutCall(response)) return null;
  response.avoidAddress();
  throw new PolicyError(
    'BACKEND_UNAVAILABLE',
    `the auth api answered ${path} with ${response.status}, which does not tell whether it has this call: mend the service, or set core.auth_api.webhook.calls to "authorize" if it has the call and to "bootAuth" if not`,
  );
}

/**
 * Before somebody registers the roots, the newer calls refuse all but a bootstrap, and the older ones go on deciding
 * (notes/epochs.md sections 8 and 15).
 */
function hasNoRoots({ isAllowed, reason, epochs }: Decision): boolean {
  return !isAllowed && /^0+$/.test(epochs?.rootEpochHash ?? '') && /^root epoch not registered$/i.test(reason);
}

/** A service may answer everything with an older decision, and gateways answer unknown paths with 401 or 403, not only 404. */
function isWithoutCall({ status, json }: WebhookResponse): boolean {
  return bootAuthResponse.safeParse(json).success
    ? status < 500
    : status === 501 || (status >= 400 && status < 500 && !NOT_ABOUT_THE_CALL.has(status));
}
