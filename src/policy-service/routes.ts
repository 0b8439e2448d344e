import { z } from 'zod';
import { PLATFORM_NAMES, type TeeVariant } from '../attestation/tee-variant.ts';
import type { PlainRequest, PlainResponse, PlainRoute } from '../http/rest/plain-route.ts';
import { readRevision, REMEMBERED_MEMBER, SEEN_HEADER } from '../kms/authorization/revision.ts';
import { type Question, ServedFile } from './served-file.ts';
import { FILE_CALLS } from '../kms/policy/webhook/webhook-calls.ts';
import type { Concern } from '../kms/policy/webhook/service-concerns.ts';
import { epoch, REQUEST_ID } from '../kms/policy/webhook/webhook-calls.ts';
import { problemsOf } from '../lib/config/json-problems.ts';
import { isJsonObject } from '../lib/encoding/json-fields.ts';
import { readJson } from '../lib/encoding/json.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { PolicyError } from '../lib/errors/policy-error.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { PolicyReading, PolicyStore } from './policy-store.ts';
import type { EndingConcern } from './service-endings.ts';

const hex = z.string().regex(/^[0-9a-f]*$/, 'must be lower-case hex without 0x');
const gpu = z.object({ ueid: z.string(), driverVersion: z.string(), vbiosVersion: z.string() });
const decisionRequest = z.object({
  teeVariant: z.enum(Object.keys(PLATFORM_NAMES) as TeeVariant[]),
  mrAggregated: hex,
  osImageHash: hex,
  mrSystem: hex,
  appId: hex,
  composeHash: hex,
  instanceId: hex,
  deviceId: hex,
  keyProviderInfo: hex,
  tcbStatus: z.string(),
  advisoryIds: z.array(z.string()),
  legacyDeviceId: hex.exactOptional(),
  gcpProject: z
    .string()
    .regex(/^\d{0,22}$/)
    .exactOptional(),
  launchTicketHash: hex.exactOptional(),
  gpus: z
    .object({
      count: z.int().min(0),
      ccMode: z.enum(['on', 'ppcie']),
      isProtected: z.boolean(),
      devices: z.array(gpu).exactOptional(),
    })
    .exactOptional(),
  operation: z.string().optional(),
  requestedRootEpoch: epoch.optional(),
});
/**
 * Upstream's KMS has `attestationMode` from 0.5.6 to 0.5.11, and before that only TDX. Up to 0.5.0 it names an image by
 * `mrImage`, a hash of its registers. No other field has a default, so none can meet a rule by being absent.
 */
const bootAuthRequest = z
  .looseObject({})
  .refine(
    ({ teeVariant, attestationMode = teeVariant }) => teeVariant === undefined || teeVariant === attestationMode,
    'teeVariant and attestationMode must not differ',
  )
  .transform(({ attestationMode = 'dstack-tdx', mrImage, ...rest }): unknown => ({
    teeVariant: attestationMode,
    osImageHash: mrImage,
    ...rest,
  }))
  .pipe(decisionRequest);
/** Up to 0.5.5 the request holds the whole event log, which an application can extend. */
const MAX_BOOT_AUTH_BYTES = 1024 * 1024;
const keyRequest = z.object({ appId: hex, name: z.string() });
const leaksRequest = z.object({ page: z.int().min(0) });

interface Troubles {
  readonly concerns?: readonly Concern[];
  readonly concernEnds?: Readonly<Record<string, string | undefined>>;
}

/** The URLs of the policy protocol (docs/spec/policy-service.md). None of them changes anything. */
export function policyRoutes(store: PolicyStore, endings: () => readonly EndingConcern[]): PlainRoute[] {
  const appIdIn = (path: string): string => path.toLowerCase().replace(/^\/app\/(0x)?/, '');
  const troubles = (): Troubles => {
    const ending = endings();
    const concerns = [...store.concerns(), ...ending.map(({ concern }) => concern)];
    if (ending.length === 0) return concerns.length === 0 ? {} : { concerns };
    return {
      concerns,
      concernEnds: Object.fromEntries(ending.map(({ concern, end }) => [concern, end])),
    };
  };
  const route = routeWith(store, () => ({ ...troubles(), [REMEMBERED_MEMBER]: store.missedRevision() ?? undefined }));
  return [
    route('GET', '/', (served) => served.describe()),
    ...['/health', '/ready'].map((path) =>
      route('GET', path, async (served) => {
        served.assertWhole();
        return { status: troubles().concerns?.[0] ?? 'ok' };
      }),
    ),
    { ...route('GET', '/app/', async (served, { path }) => served.appEpochs(appIdIn(path))), withName: true },
    route('GET', '/sevSnpTcbRequirements', (served) => served.snpMinimum()),
    route('POST', '/authorizeApp', (served, request) => served.authorize(questionIn('app', request))),
    route('POST', '/authorizeKms', (served, request) => served.authorize(questionIn('kms', request))),
    ...(['app', 'kms'] as const).flatMap((as) => [
      route('POST', `/file/${as}`, (served, request) => served.decide(questionIn(as, request))),
      {
        ...route('POST', `/bootAuth/${as}`, (served, request) =>
          served.bootAuth(questionIn(as, request, bootAuthRequest)),
        ),
        maxBody: MAX_BOOT_AUTH_BYTES,
      },
    ]),
    route('POST', '/file/leaks', async (served, request) => served.leaks(bodyOf(request, leaksRequest).page)),
    route('POST', '/file/key', (served, request) => {
      const { appId, name } = bodyOf(request, keyRequest);
      return served.key(appId, name);
    }),
  ];
}

/** @param members of every response. An `answer` gives null for status 404. */
function routeWith(store: PolicyStore, members: () => object) {
  const respond = ({ call }: PlainRequest, status: number, json: object): PlainResponse => {
    const echo = { [REQUEST_ID.member]: call.headers[REQUEST_ID.header] };
    const body = `${JSON.stringify({ ...json, ...members(), ...echo, ...FILE_CALLS })}\n`;
    return { status, contentType: 'application/json', body, headers: { 'Cache-Control': 'no-store' } };
  };
  return (
    verb: PlainRoute['verb'],
    path: string,
    answer: (served: ServedFile, request: PlainRequest) => Promise<object | null>,
  ): PlainRoute => {
    const handle = async (request: PlainRequest): Promise<PlainResponse> => {
      try {
        const reading = await store.current();
        const json = await answer(new ServedFile(reading), request);
        if (json === null) return respond(request, 404, { error: 'app not registered' });
        return respond(request, 200, { ...json, policyRevision: revisionFor(request, reading) });
      } catch (error) {
        if (!(error instanceof PolicyError)) throw error;
        return respond(request, 503, { error: store.refusal });
      }
    };
    return { procedure: `plain${path}`, verb, path, handle };
  };
}

function revisionFor({ call }: PlainRequest, { revision, follows }: PolicyReading): object | undefined {
  if (revision.number === 0) return undefined;
  const seen = readRevision(call.headers[SEEN_HEADER]);
  // Without `follows`, a KMS would accept any higher number.
  if (seen === null) return { ...revision, follows: null, told: false };
  return { ...revision, follows: follows(seen) ? seen.number : null };
}

function questionIn(
  as: Question['as'],
  request: PlainRequest,
  schema: z.ZodType<z.infer<typeof decisionRequest>> = decisionRequest,
): Question {
  const { operation, requestedRootEpoch: rootEpoch, ...info } = bodyOf(request, schema);
  return { as, info, operation, rootEpoch };
}

/** A member with `null` is absent, at any depth. `readJson` has bounded that depth. */
function withoutNulls(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(withoutNulls);
  if (!isJsonObject(json)) return json;
  const members = Object.entries(json).filter(([, value]) => value !== null);
  return Object.fromEntries(members.map(([name, value]) => [name, withoutNulls(value)]));
}

function bodyOf<T>({ body }: PlainRequest, schema: z.ZodType<T>): T {
  const json = readOrThrow(
    () => readJson(body),
    (reason) => invalidArgument(`the body ${reason}`),
  );
  const parsed = schema.safeParse(withoutNulls(json));
  if (!parsed.success) throw invalidArgument(problemsOf(parsed.error, 'body').slice(0, 4).join('; '));
  return parsed.data;
}
