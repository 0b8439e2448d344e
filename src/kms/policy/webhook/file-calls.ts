// The calls that only `dstack policy serve` has. They carry all that a policy file decides by, and all that it answers.
import { z } from 'zod';
import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { perObject } from '../../../lib/async/per-object.ts';
import { hexText } from '../../../lib/config/values.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { namingFields, PolicyError } from '../../../lib/errors/policy-error.ts';
import type { Authorization, PolicyAdvice, WantedEpochs } from '../../authorization/app-authorizer.ts';
import type { SignOfRoot } from '../sign-of-root.ts';
import { defaultPlatformReasons } from '../file/platform-denial-reasons.ts';
import { concernsIn } from './service-concerns.ts';
import { SharedRequests } from './shared-requests.ts';
import { epoch, extensions, hasFileCalls } from './webhook-calls.ts';
import { type WebhookExchange, type WebhookResponse, withRevision } from './webhook-exchange.ts';

const roots = z.strictObject({
  rootEpoch: epoch,
  rootEpochHash: hexText(32),
  latestRootEpoch: epoch,
  latestRootEpochHash: hexText(32),
  oldestRootEpoch: epoch.optional(),
  isStayUnreadable: z.literal(true).exactOptional(),
});

/** The roots in the service's description of itself. */
export const fileRootsResponse = z.object({ roots: roots.nullable() }).transform((about) => about.roots ?? undefined);

const applicationsResponse = z.object({ hasApplications: z.boolean().optional() });

/** @param about the service's description of itself @throws PolicyError BACKEND_… */
export function signOfRootIn(about: WebhookResponse): SignOfRoot {
  if (about.read(fileRootsResponse) !== undefined) return 'root';
  const { hasApplications } = about.read(applicationsResponse);
  if (hasApplications === true) return 'application';
  if (hasApplications === false && !concernsIn(about.json).some(({ code }) => code === 'stale')) return null;
  throw new PolicyError(
    'BACKEND_ANSWER_INVALID',
    'the policy service does not say whether it has applications: it needs dstack-node 0.8 or later, and a policy that it can read',
  );
}

const reason = z
  .object({
    code: z.enum([
      'NOT_REGISTERED',
      'TCB_STATUS_NOT_ACCEPTED',
      'ADVISORY_NOT_ACCEPTED',
      'GPU_NOT_ATTESTED',
      'GPU_NOT_PROTECTED',
      'GPU_VERSION_NOT_ACCEPTED',
    ]),
    message: z.string(),
  })
  .transform(({ code, message }) =>
    code === 'NOT_REGISTERED' ? new PolicyError(code, message) : new AppraisalError(code, message),
  );

const decision = z.union([
  z.object({ malformed: z.array(z.string().regex(/^\w{1,64}$/)) }),
  z.object({
    denied: reason,
    advice: z.object({
      reasons: z.array(reason),
      changes: z.array(z.object({ place: z.string(), text: z.string() })),
      allowsImage: z.boolean(),
    }),
  }),
  z.object({
    // Strict, so that a rule of a later release stops the release here and is not ignored.
    allowed: z.strictObject({
      gatewayAppId: z.string(),
      policyVersion: hexText(32),
      epochs: roots.extend({ appEpoch: epoch }).exactOptional(),
      appRootEpoch: epoch.optional(),
      leakedAppEpoch: epoch.optional(),
      declaredKeys: z.array(z.string()).optional(),
      ...extensions,
    }),
    insecureKeysWithoutProof: z.boolean().optional(),
    leakedRootEpoch: epoch.optional(),
  }),
]);
const platformsResponse = z.object({ namesPlatforms: z.boolean().optional() });
const keyResponse = z.object({ exists: z.boolean() });
const leaksResponse = z.object({ leaks: z.record(z.string().regex(/^[0-9a-f]{40}$/), epoch) });

/** Every release asks about this KMS, and a connection's calls ask about one machine. */
const jsonOf = perObject((info: BootInfo) => JSON.stringify(info));

export class FileCalls {
  /** True once an answer has offered these calls, until another service answers one of them. */
  areOffered = false;
  /** True from then until another service has decided. A proxy's error in between lifts no rule. */
  areInForce = false;
  /** True for a service of another make, which lists no leaks. */
  listsNoLeaks = false;
  /** True once the service has described itself as ours, until it lacks the call. */
  #listsLeaks = false;
  #leaksPage = 0;
  readonly #exchange: WebhookExchange;
  readonly #requests = { app: new SharedRequests(), kms: new SharedRequests(), key: new SharedRequests() };
  readonly #advice = new WeakMap<Error, PolicyAdvice>();

  constructor(exchange: WebhookExchange) {
    this.#exchange = exchange;
  }

  async decide(as: 'app' | 'kms', info: BootInfo, wanted?: WantedEpochs): Promise<Authorization> {
    const requestedRootEpoch = wanted?.rootEpoch;
    const body = requestedRootEpoch === undefined ? jsonOf(info) : JSON.stringify({ ...info, requestedRootEpoch });
    const response = await this.#ask(as, body);
    const answer = response.read(decision);
    if (as === 'app') this.#assertPlatform(info, response, 'allowed' in answer);
    if ('allowed' in answer) {
      const { allowed, ...beside } = answer;
      return withRevision({ ...allowed, ...beside }, response);
    }
    if ('malformed' in answer) {
      const text = `the entry of ${info.appId} is malformed: see the log of the policy service`;
      throw namingFields(new PolicyError('BACKEND_ANSWER_INVALID', text), answer.malformed);
    }
    this.#advice.set(answer.denied, answer.advice);
    throw answer.denied;
  }

  /** The service checks the platforms that an entry names, and this KMS those of an entry that names none. */
  #assertPlatform(info: BootInfo, response: WebhookResponse, isAllowed: boolean): void {
    const [misplaced] = defaultPlatformReasons(info);
    if (misplaced === undefined) return;
    const { namesPlatforms } = response.read(platformsResponse);
    if (namesPlatforms === false) {
      this.#advice.set(misplaced.error, { reasons: [misplaced.error], changes: [], allowsImage: false });
      throw misplaced.error;
    }
    if (namesPlatforms === undefined && isAllowed)
      throw new PolicyError(
        'NOT_REGISTERED',
        'the policy service does not say whether the entry names this platform: it needs dstack-node 0.8 or later',
      );
  }

  /** A machine that an earlier check refused was not shown to the service, and gets no advice. */
  advise(refusal: Error): PolicyAdvice {
    return this.#advice.get(refusal) ?? { reasons: [], changes: [], allowsImage: false };
  }

  async exists(appId: string, name: string): Promise<boolean> {
    return (await this.#ask('key', JSON.stringify({ appId, name }))).read(keyResponse).exists;
  }

  async nextLeakMarks(): Promise<Record<string, number>> {
    if (!this.#listsLeaks && (!this.listsNoLeaks || this.areOffered)) {
      const about = await this.#exchange('', null);
      this.#listsLeaks = hasFileCalls(about);
      // An error says nothing about the make of the service.
      if (this.#listsLeaks || about.status === 200) this.listsNoLeaks = !this.#listsLeaks;
    }
    if (!this.#listsLeaks) return {};
    const response = await this.#exchange('file/leaks', JSON.stringify({ page: this.#leaksPage++ }));
    if (response.status === 404) this.#listsLeaks = false;
    return response.read(leaksResponse).leaks;
  }

  async #ask(call: 'app' | 'kms' | 'key', body: string): Promise<WebhookResponse> {
    const response = await this.#requests[call].ask(body, () => this.#exchange(`file/${call}`, body));
    if (!hasFileCalls(response) && response.status !== 429) this.areOffered = false;
    return response;
  }
}
