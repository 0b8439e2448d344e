import type { GpuEvidence } from '../../attestation/evidence/gpu-source.js';
import { rateLimitKey } from '../../http/caller/peer-key.js';
import { hex } from '../../lib/encoding/hex.js';
import type { AttestationPage, GetAttestationPage } from '../attestation-page.js';
import type { GetGpuPage } from '../gpu-page.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { evidenceOptions } from '../../http/evidence-options.js';
import { base64Text, jsonResponse } from '../../http/rest/json-response.js';
import { checkSpelling, queryBytes, queryFlag } from './query.js';

const PARAMETERS = ['challenge', 'gpus'];

/** `GET /attestation` (spec/api.md section 1.3). */
export function attestationUrl(getPage: GetAttestationPage, getGpuPage: GetGpuPage): PlainRoute {
  return {
    procedure: 'plain/attestation',
    verb: 'GET',
    path: '/attestation',
    parameters: PARAMETERS,
    async handle({ query, call }) {
      // Other parameters pass, since links gain them. The response says whether it is fresh.
      checkSpelling(query, PARAMETERS);
      const challenge = queryBytes(query, 'challenge');
      const peer = rateLimitKey(call.caller.peer);
      const options = evidenceOptions(call);
      if (!queryFlag(query, 'gpus'))
        return jsonResponse(pageJson(await getPage(challenge, peer, options), challenge !== null));
      const page = await getGpuPage(challenge ?? new Uint8Array(), peer, options);
      return jsonResponse({
        ...pageJson(page, true),
        hash_algorithm: 'sha256',
        gpu_evidence: page.gpuEvidence.map(bundleJson),
        boottime_gpu_evidence: page.boottimeGpuEvidence.map(bundleJson),
      });
    },
  };
}

/** As in prpc JSON. */
function bundleJson({ vendor, format, evidence }: GpuEvidence): Record<string, string> {
  return { vendor, format, evidence: hex(evidence) };
}

function pageJson(page: AttestationPage, fresh: boolean): Record<string, unknown> {
  return {
    platform: page.platform,
    ...(page.development ? { development: true } : {}),
    ...(page.quote === null ? {} : { quote: base64Text(page.quote) }),
    ...(page.document === null ? {} : { document: base64Text(page.document) }),
    event_log: page.eventLog,
    vm_config: page.vmConfig,
    challenge: hex(page.challenge),
    report_data: hex(page.reportData),
    hash_algorithm: 'sha512',
    attestation: hex(page.attestation),
    app_id: hex(page.app.appId),
    compose_hash: hex(page.app.composeHash),
    instance_id: hex(page.app.instanceId),
    os_image_hash: hex(page.app.osImageHash),
    fresh,
    age_seconds: Math.round(page.ageMs / 1000),
  };
}
