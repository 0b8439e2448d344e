import type { MessageInitShape } from '@bufbuild/protobuf';
import type { ServiceImpl } from '@connectrpc/connect';
import { type AttestationInfoResponseSchema, Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import type { BrowserRules } from '../../http/browser-door.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import { type AttestationInfo, type AttestationInfoDependencies, attestationInfo } from '../attestation-info.ts';
import type { Restore } from '../../kms/backup/restore.ts';
import type { Onboarding } from '../onboarding.ts';
import { bootstrapResponse } from '../../kms/handlers/bootstrap-response.ts';
import { strangerOptions } from '../../http/evidence-options.ts';
import { readyUrl } from '../../kms/handlers/ready-url.ts';
import type { ReadinessReport } from '../../kms/health/readiness.ts';
import { explainJoin, explainStore } from '../../kms/handlers/onboard-errors.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';
import type { PrpcMount } from '../../http/handler-options.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { PlainResponse, PlainRoute } from '../../http/rest/plain-route.ts';

export const ONBOARD_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'Onboard.', service: Onboard }];

export interface OnboardDependencies {
  readonly onboarding: Onboarding;
  readonly restore: Restore;
  readonly info: AttestationInfoDependencies;
  /** Ends onboarding once all responses in progress, the one to Finish included, have been delivered. */
  readonly requestSwitch: () => void;
  readonly readiness: () => Promise<ReadinessReport>;
}

/**
 * There is no authentication before there are keys (notes/kms.md section 8): the listener belongs on a private network.
 */
export function onboardService(dependencies: OnboardDependencies): Served {
  const { onboarding, requestSwitch, readiness } = dependencies;
  return together(
    serve(Onboard, onboard(dependencies)),
    urls(finishUrl(onboarding, requestSwitch), healthRoute(), readyUrl(readiness)),
  );
}

function onboard({ onboarding, restore, info, requestSwitch }: OnboardDependencies): ServiceImpl<typeof Onboard> {
  return {
    bootstrap: async ({ domain }) => bootstrapResponse(await onboarding.bootstrap(domain).catch(explainStore)),

    onboard: async ({ sourceToken: token, expectedK256Pubkey: expectedRoot, ...request }, { signal }) => {
      await onboarding.join({ ...request, token, expectedRoot, signal }).catch(explainJoin);
      return { ...storedKeys(onboarding), warnings: [...(onboarding.made?.warnings ?? [])] };
    },

    getAttestationInfo: async (_, context) =>
      attestationInfoResponse(await attestationInfo(info, strangerOptions(context))),

    getRestoreKey: ({ challenge }, context) => restore.attestedKey(challenge, strangerOptions(context)),

    submitShare: ({ backup, encryptedShare }) => restore.submit(backup, encryptedShare).catch(explainStore),

    getSetupStatus: async () => ({
      provisioned: onboarding.made !== null,
      ...storedKeys(onboarding),
      ready: await onboarding.isServable(),
    }),

    finish: () => {
      onboarding.assertFinishable();
      requestSwitch();
      return {};
    },
  };
}

/**
 * A browser may act for the operator, never for a page of another site. A request that does not say which page sent it
 * gets only what changes nothing.
 * @param pagePaths the page and its files
 */
export function onboardBrowsers(allowedHosts: readonly string[], pagePaths: readonly string[]): BrowserRules {
  return {
    hosts: allowedHosts,
    openPaths: [...pagePaths, '/health', '/ready', '/openapi.json'],
    hostAdvice:
      'browsers are not served under this name: open this address by its IP address, as localhost, or by a name listed in core.onboard.allowed_hosts',
  };
}

function storedKeys({ made }: Onboarding): Record<'k256Pubkey' | 'caPubkey' | 'attestation', Uint8Array> {
  const none = new Uint8Array();
  return {
    k256Pubkey: made?.k256PublicKey ?? none,
    caPubkey: made?.info?.caPublicKey ?? none,
    attestation: made?.info?.attestation ?? none,
  };
}

function attestationInfoResponse({
  bootInfo,
  rawDeviceId,
  ...rest
}: AttestationInfo): MessageInitShape<typeof AttestationInfoResponseSchema> {
  return {
    ...rest,
    teeVariant: bootInfo.teeVariant,
    attestationMode: bootInfo.teeVariant,
    deviceId: bytes(bootInfo.deviceId),
    ppid: rawDeviceId,
    mrAggregated: bytes(bootInfo.mrAggregated),
    osImageHash: bytes(bootInfo.osImageHash),
    mrSystem: bytes(bootInfo.mrSystem),
    appId: bytes(bootInfo.appId),
    composeHash: bytes(bootInfo.composeHash),
    instanceId: bytes(bootInfo.instanceId),
    keyProviderInfo: bytes(bootInfo.keyProviderInfo),
    tcbStatus: bootInfo.tcbStatus,
    advisoryIds: [...bootInfo.advisoryIds],
  };
}

function bytes(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, 'hex'));
}

/** `GET /finish` (spec/api.md section 3.2): 200 and the switch once the response is out, or 409 and nothing. */
function finishUrl(onboarding: Onboarding, requestSwitch: () => void): PlainRoute {
  return {
    procedure: 'plain/finish',
    verb: 'GET',
    path: '/finish',
    handle: ({ method }) => {
      try {
        onboarding.assertFinishable();
      } catch (error) {
        return conflict(error);
      }
      const ok: PlainResponse = { status: 200, contentType: 'text/plain; charset=utf-8', body: 'OK' };
      // HEAD only looks.
      return method === 'GET' ? { ...ok, afterSent: requestSwitch } : ok;
    },
  };
}

function conflict(error: unknown): PlainResponse {
  if (!(error instanceof ServiceError)) throw error;
  return {
    status: 409,
    contentType: 'application/json',
    body: `${JSON.stringify({ error: error.message, code: error.code }, null, 2)}\n`,
  };
}
