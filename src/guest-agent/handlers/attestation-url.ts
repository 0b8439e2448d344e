import type { MessageInitShape } from '@bufbuild/protobuf';
import { GetEvidenceResponseSchema, SiteStatementSchema } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import type { Call } from '../../http/call.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { encodePrpcJson } from '../../http/prpc/encode-json.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { isSiteChallenge } from '../../lib/crypto/site-statement.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { AttestationPage, GetAttestationPage } from '../attestation-page.ts';
import type { GetGpuPage } from '../gpu-page.ts';
import type { GetSitePage, SitePage } from '../site-page.ts';
import { MAX_CHALLENGE_BYTES } from '../statement.ts';
import type { PlainResponse, PlainRoute } from '../../http/rest/plain-route.ts';
import { strangerOptions } from '../../http/evidence-options.ts';
import { base64Text, jsonResponse } from '../../http/rest/json-response.ts';
import { checkSpelling, queryBytes, queryFlag } from './query.ts';

const PARAMETERS = ['challenge', 'gpus'];
const NONE = new Uint8Array();

type EvidenceResponse = MessageInitShape<typeof GetEvidenceResponseSchema>;

export interface EvidencePages {
  readonly getPage: GetAttestationPage;
  readonly getGpuPage: GetGpuPage;
  readonly getSitePage: GetSitePage;
}

interface EvidenceRequest {
  readonly challenge?: Uint8Array | undefined;
  readonly gpus: boolean;
}

/** Worker.GetEvidence. @throws ServiceError UNAUTHORIZED where all evidence is private; as the pages */
export async function getEvidence(
  pages: EvidencePages,
  request: EvidenceRequest,
  call: Call,
): Promise<EvidenceResponse> {
  if (asksForSite(request)) {
    const { shared, proof } = await sitePage(pages, request.challenge, call);
    return { ...responseOf(shared, true), challenge: request.challenge, site: siteOf(proof) };
  }
  const { challenge, gpus } = request;
  const [peer, options] = [rateLimitKey(call.caller.peer), strangerOptions(call)];
  if (!gpus) return responseOf(await pages.getPage(challenge ?? null, peer, options), challenge !== undefined);
  const page = await pages.getGpuPage(challenge ?? NONE, peer, options);
  return {
    ...responseOf(page, true),
    hashAlgorithm: 'sha256',
    gpuEvidence: [...page.gpuEvidence],
    boottimeGpuEvidence: [...page.boottimeGpuEvidence],
  };
}

function asksForSite(request: EvidenceRequest): request is EvidenceRequest & { readonly challenge: Uint8Array } {
  const { challenge = NONE, gpus } = request;
  return !gpus && challenge.length <= MAX_CHALLENGE_BYTES && isSiteChallenge(challenge);
}

function sitePage({ getSitePage }: EvidencePages, challenge: Uint8Array, call: Call): Promise<SitePage> {
  call.waitApart();
  return getSitePage(challenge, rateLimitKey(call.caller.peer), call.signal);
}

function siteOf({ index, size, path }: SitePage['proof']): MessageInitShape<typeof SiteStatementSchema> {
  return { keys: [], index, size, path: [...path] };
}

/** @throws ServiceError UNAUTHORIZED where all evidence is private */
function responseOf({ app, ageMs, ...page }: AttestationPage, fresh: boolean) {
  if (page.quote === null && page.document === null && page.attestation.length === 0)
    throw new ServiceError(
      'UNAUTHORIZED',
      'the application keeps its measurements private, and with them its evidence',
    );
  return {
    ...page,
    quote: page.quote ?? NONE,
    document: page.document ?? NONE,
    hashAlgorithm: 'sha512',
    appId: app.appId,
    composeHash: app.composeHash,
    instanceId: app.instanceId,
    osImageHash: app.osImageHash,
    fresh,
    ageSeconds: Math.round(ageMs / 1000),
  } satisfies EvidenceResponse;
}

/** `GET /attestation` (spec/api.md section 1.3): the prpc JSON of GetEvidence, with the hardware's part in base64. */
export function attestationUrl(pages: EvidencePages): PlainRoute {
  return {
    procedure: 'plain/attestation',
    verb: 'GET',
    path: '/attestation',
    parameters: PARAMETERS,
    async handle({ query, call }) {
      // Other parameters pass, since links gain them. The response says whether it is fresh.
      checkSpelling(query, PARAMETERS);
      const request = { challenge: queryBytes(query, 'challenge') ?? undefined, gpus: queryFlag(query, 'gpus') };
      if (asksForSite(request)) return siteResponse(request.challenge, await sitePage(pages, request.challenge, call));
      const json = jsonOf(await getEvidence(pages, request, call));
      if (request.gpus) for (const list of ['gpu_evidence', 'boottime_gpu_evidence']) json[list] ??= [];
      return jsonResponse(json);
    },
  };
}

function jsonOf(response: EvidenceResponse): Record<string, unknown> {
  const json = JSON.parse(encodePrpcJson(GetEvidenceResponseSchema, response)) as Record<string, unknown>;
  for (const name of ['quote', 'document'] as const)
    if (response[name]?.length) json[name] = base64Text(response[name]);
  return json;
}

/** What the callers of a batch have in common, which is nearly everything. The body lacks its closing brace. */
const sharedResponse = perObject((shared: AttestationPage) => {
  const { challenge: _challenge, ...json } = jsonOf(responseOf(shared, true));
  const response = jsonResponse(json);
  return { ...response, body: Buffer.from(response.body.slice(0, response.body.lastIndexOf('}'))) };
});

function siteResponse(challenge: Uint8Array, { shared, proof }: SitePage): PlainResponse {
  const response = sharedResponse(shared);
  const own = `,"challenge":"${hex(challenge)}","site":${encodePrpcJson(SiteStatementSchema, siteOf(proof))}}\n`;
  return { ...response, body: { shared: response.body, own } };
}
