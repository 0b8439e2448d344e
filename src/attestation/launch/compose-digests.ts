import { sha256 } from '../../lib/crypto/sha256.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';

// Parts of `app-compose.json` that a machine measures one by one (notes/guest-agent.md section 3.2).

export const MAX_INIT_SCRIPTS = 5;

/** The form of the digests of run-time events. @throws the refusals of `compose` */
export function eventLogVersion(compose: JsonFields): 1 | 2 {
  const version = compose.value('event_log_version') ?? 1;
  if (version !== 1 && version !== 2) throw compose.refusal('event_log_version', 'must be 1 or 2');
  return version;
}

/** SHA-256 of each init script. @throws the refusals of `compose` */
export function initScriptHashes(compose: JsonFields): readonly Uint8Array[] {
  const value = compose.value('init_script') ?? [];
  const scripts = typeof value === 'string' ? [value] : compose.strings('init_script', MAX_INIT_SCRIPTS, 'optional');
  return scripts.map((script) => sha256(script));
}

/** SHA-256 of `requirements.gpu_policy`, or of `{}`. @throws the refusals of `compose` */
export function gpuPolicyHash(compose: JsonFields): Uint8Array {
  return sha256(canonicalPolicy(compose.optionalObject('requirements')));
}

/** RFC 8785. A policy has only texts and booleans, so sorting its keys is enough. */
function canonicalPolicy(requirements: JsonFields | null): string {
  const policy = requirements?.optionalObject('gpu_policy') ?? null;
  if (policy === null) return '{}';
  const nested = policy.keys.find((key) => policy.value(key) instanceof Object);
  if (nested !== undefined) throw policy.refusal(nested, 'is a list or an object');
  // The digest is of the JSON as it was written, so here a null member counts.
  const written = requirements?.value('gpu_policy') as object;
  return JSON.stringify(written, Object.keys(written).toSorted());
}
