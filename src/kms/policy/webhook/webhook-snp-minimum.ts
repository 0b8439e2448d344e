import { z } from 'zod';
import { readSnpTcbRequirements, type SnpTcbRequirements } from '../../../attestation/sev-snp/tcb-requirements.ts';
import { Recent } from '../../../lib/async/recent.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { readOrThrow } from '../../../lib/errors/format-error.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { WebhookResponse, WebhookExchange } from './webhook-exchange.ts';

const KEPT_MS = 1_000;
const published = z.object({ requirements: z.string() });

/**
 * The minimum SEV-SNP firmware that a policy service publishes (notes/attestation.md section 5.3).
 * @returns a function that gives null where the service has no such route or an empty list, and throws PolicyError
 *   BACKEND_… when that is not known
 */
export function publishedSnpMinimum(
  exchange: WebhookExchange,
  now: () => number = () => performance.now(),
): () => Promise<SnpTcbRequirements> {
  let hasMinimum = false;
  const ask = async (): Promise<SnpTcbRequirements> => {
    const response = await exchange('sevSnpTcbRequirements', null);
    // A proxy's 404 during a deployment must not lift a minimum.
    if (!hasMinimum && lacksRoute(response)) return null;
    const list = readPublishedMinimum(response.read(published).requirements);
    hasMinimum = list !== null;
    return list;
  };
  const recent = new Recent(ask, { maxAgeMs: KEPT_MS, now });
  return () => recent.get();
}

/** @param text as DstackKms stores it. @throws PolicyError BACKEND_ANSWER_INVALID */
export function readPublishedMinimum(text: string): SnpTcbRequirements {
  const list = readOrThrow(
    () => (text.trim() === '' ? [] : readSnpTcbRequirements(readJson(text))),
    (reason) => new PolicyError('BACKEND_ANSWER_INVALID', `sevSnpTcbRequirements of the auth api ${reason}`),
  );
  return list.length > 0 ? list : null;
}

/** Older services refuse the path, or answer every GET with their description. */
function lacksRoute({ status, json }: WebhookResponse): boolean {
  if (status === 200) return !Array.isArray(json) && !(isJsonObject(json) && 'requirements' in json);
  return [400, 403, 404, 405, 501].includes(status);
}
