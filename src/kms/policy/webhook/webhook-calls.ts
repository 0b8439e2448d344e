import { z } from 'zod';
import { type BootInfo, bootInfoJson } from '../../../attestation/evidence/boot-info.ts';
import { identityNames, tokenAudiences } from '../../../daemon/config/identity-config.ts';
import { hexText } from '../../../lib/config/values.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import type { AppOperation, Authorization, KmsOperation, WantedEpochs } from '../../authorization/app-authorizer.ts';

/** The response to either generation of calls. */
export interface Decision extends Authorization {
  readonly isAllowed: boolean;
  readonly reason: string;
}

/** How one generation of auth services is asked for a decision. */
export interface DecisionCall {
  readonly path: string;
  readonly body: string;
  readonly response: z.ZodType<Decision>;
}

/** HTTP/1.1 ties a response to its request by order alone, so a service may copy this header into this member. */
export const REQUEST_ID = { header: 'dstack-request-id', member: 'dstackRequestId' } as const;

/** Every answer of `dstack policy serve` has this member. */
export const FILE_CALLS = { policyFileCalls: 1 } as const;

export function hasFileCalls({ json }: { readonly json: unknown }): boolean {
  return isJsonObject(json) && json['policyFileCalls'] === FILE_CALLS.policyFileCalls;
}

export const epoch = z.int().min(0).max(0xffff_ffff);
const hash = hexText(32);
/** Members that a service may add to either response; those of upstream dstack send none. */
export const extensions = {
  requireSessionBinding: z.boolean().optional(),
  identityNames: identityNames.optional(),
  tokenAudiences: tokenAudiences.optional(),
};

/** Those that only the newer response can have (spec/rotation.md section 3, spec/key-release.md section 7.2). */
const epochExtensions = {
  appRootEpoch: epoch.optional(),
  oldestRootEpoch: epoch.optional(),
  leakedAppEpoch: epoch.optional(),
};

/** The rules for an application that a response fails in. */
export function malformedExtensions({ issues }: z.ZodError): readonly string[] {
  return Object.keys({ ...extensions, ...epochExtensions }).filter((field) =>
    issues.some(({ path }) => path[0] === field),
  );
}

export const bootAuthResponse: z.ZodType<Decision> = z.object({
  isAllowed: z.boolean(),
  gatewayAppId: z.string(),
  reason: z.string(),
  ...extensions,
});
export const authorizeResponse: z.ZodType<Decision> = z
  .object({
    authorized: z.boolean(),
    rejectionReason: z.string(),
    gatewayAppId: z.string(),
    currentRootEpoch: epoch,
    currentAppEpoch: epoch,
    currentRootEpochHash: hash,
    latestRootEpoch: epoch,
    latestRootEpochHash: hash,
    ...extensions,
    ...epochExtensions,
  })
  // Without it the KMS would stop showing the root that this application stays on.
  .refine(({ appRootEpoch = Infinity, oldestRootEpoch = Infinity }) => oldestRootEpoch <= appRootEpoch, {
    path: ['oldestRootEpoch'],
    message: 'must be given with appRootEpoch, and be no later',
  })
  .refine(isPastLeak, {
    path: ['leakedAppEpoch'],
    message: 'must be earlier than currentAppEpoch',
  })
  .transform((response) => ({
    isAllowed: response.authorized,
    gatewayAppId: response.gatewayAppId,
    reason: response.rejectionReason,
    requireSessionBinding: response.requireSessionBinding,
    identityNames: response.identityNames,
    tokenAudiences: response.tokenAudiences,
    appRootEpoch: response.appRootEpoch,
    leakedAppEpoch: response.leakedAppEpoch,
    epochs: {
      rootEpoch: response.currentRootEpoch,
      rootEpochHash: response.currentRootEpochHash,
      latestRootEpoch: response.latestRootEpoch,
      latestRootEpochHash: response.latestRootEpochHash,
      oldestRootEpoch: response.oldestRootEpoch,
      appEpoch: response.currentAppEpoch,
    },
  }));

/** The calls of auth services before dstack 0.6.4 (notes/kms.md section 15). */
export function bootAuthCall(as: 'app' | 'kms', info: BootInfo): DecisionCall {
  return { path: `bootAuth/${as}`, body: JSON.stringify(bootInfoJson(info)), response: bootAuthResponse };
}

/** The calls since then (notes/epochs.md section 8). They tell nothing about GPUs or Google's projects. */
export function authorizeCall(
  as: 'app' | 'kms',
  { gpus: _gpus, gcpProject: _gcpProject, legacyDeviceId: _legacyDeviceId, ...info }: BootInfo,
  operation: AppOperation | KmsOperation,
  { rootEpoch, appEpoch }: WantedEpochs = {},
): DecisionCall {
  return {
    path: as === 'app' ? 'authorizeApp' : 'authorizeKms',
    body: JSON.stringify({
      ...info,
      operation,
      requestedAppEpoch: appEpoch ?? undefined,
      requestedRootEpoch: rootEpoch ?? undefined,
    }),
    response: authorizeResponse,
  };
}

/** The response about the generation of an application's keys. */
export const appEpochResponse = z
  .object({ currentAppEpoch: epoch, appRootEpoch: epoch.optional(), leakedAppEpoch: epoch.optional() })
  .refine(isPastLeak);

/** A service's description of itself has the current root, if one is registered. */
export const currentRootResponse = z
  .object({
    rootEpoch: epoch.nullable().default(null),
    rootEpochHash: hash.nullable().default(null),
    oldestRootEpoch: epoch.optional(),
  })
  .refine(({ rootEpoch, rootEpochHash }) => (rootEpoch === null) === (rootEpochHash === null))
  .transform(({ rootEpoch, rootEpochHash, oldestRootEpoch }) =>
    rootEpoch === null || rootEpochHash === null ? undefined : { rootEpoch, rootEpochHash, oldestRootEpoch },
  );

function isPastLeak(app: { readonly currentAppEpoch: number; readonly leakedAppEpoch?: number | undefined }): boolean {
  return app.leakedAppEpoch === undefined || app.leakedAppEpoch < app.currentAppEpoch;
}
