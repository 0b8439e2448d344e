import type { DetailedVerdict } from '../../attestation/verdict/judge-answer.js';
import { hex } from '../../lib/encoding/hex.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';

/**
 * `claims` of `verify --json`: those of the library, and further fields that scripts read. The host chooses some of these,
 * so `unsignedClaims` names them.
 */
export function jsonClaims({ verdict, confirmed }: DetailedVerdict): {
  readonly claims: object;
  readonly unsignedClaims?: readonly string[];
} {
  const claims = { verified: Object.keys(verdict.claims).length > 0, ...verdict.claims };
  if (confirmed === null) return { claims };
  const { attestation, appInfo, launch } = confirmed;
  if (attestation === undefined || appInfo === null)
    return {
      claims:
        launch !== null && 'document' in launch ? { ...claims, timestampMs: launch.document.timestampMs } : claims,
    };
  const views = ['appInfo', 'appInfoBootTime'].flatMap((name) => {
    const signed = verdict.claims[name];
    return isJsonObject(signed) && !('osImageHash' in signed)
      ? [[name, { ...signed, osImageHash: hex(appInfo.osImageHash) }] as const]
      : [];
  });
  const appraised = verdict.checks.slice(
    0,
    verdict.checks.findIndex(({ name }) => name === 'binding'),
  );
  return {
    claims: {
      ...claims,
      ...Object.fromEntries(views),
      wire: attestation.wire,
      stack: attestation.stack.kind,
      config: attestation.stack.config,
      appraisal: {
        ...Object.fromEntries(appraised.map(({ name, tier, value }) => [name, { tier, value }])),
        reasons: appraised.flatMap(({ refusal }) => refusal?.code ?? []),
      },
    },
    unsignedClaims: ['wire', 'stack', 'config', ...views.map(([name]) => `${name}.osImageHash`)],
  };
}
