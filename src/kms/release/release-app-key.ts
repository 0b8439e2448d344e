import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { admit, type ReleaseRules } from '../admission/admit.ts';
import type { KeyEpochs, WantedEpochs } from '../authorization/app-authorizer.ts';
import { compromiseOf, isCompromised } from '../epochs/compromised-keys.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { KeyClient, ReleaseLog } from './release-log.ts';
import type { SelfAuthorization } from '../self/self-authorization.ts';

/** The keys an application's instance boots with (spec/key-release.md section 3.1). */
export interface ReleasedAppKeys extends KeyEpochs {
  /** PEM, as loaded at start; that of the root epoch. */
  readonly rootCaCert: string;
  /** 32 bytes each, except the 65-byte signature. */
  readonly diskCryptKey: Uint8Array;
  readonly envCryptKey: Uint8Array;
  readonly k256Key: Uint8Array;
  readonly k256Signature: Uint8Array;
  readonly gatewayAppId: string;
  /** 32 bytes, or empty when the evidence names no image. */
  readonly osImageHash: Uint8Array;
  /** Opens environments in the format since dstack 0.6.4 (notes/epochs.md section 13). */
  readonly sealedEnvKey: Uint8Array;
  readonly declaredKeys?: { readonly names: string[] };
  /** These keys are compromised. */
  readonly leaked?: true;
}

export interface AppKeyRequest {
  readonly apiVersion: number;
  readonly vmConfig: string;
  /** "" for none. */
  readonly launchTicket: string;
  /** Empty or missing for none. */
  readonly gpuBootRecord?: Uint8Array | undefined;
  /** Missing for the current keys. */
  readonly epochs?: WantedEpochs;
  /** True when the connection is bound to this machine. */
  readonly sessionBound?: boolean;
  /** These two as in `AdmissionRequest`. */
  readonly boundMachine?: VerifiedAttestation | null;
  readonly shownRoot?: number;
  readonly client?: KeyClient;
  /** From the client's certificate; missing for none. */
  readonly proof?: Uint8Array | undefined;
  readonly verified: VerifiedAttestation;
  /** As in `Release`. */
  readonly peer: string;
}

export interface ReleaseDependencies {
  readonly self: SelfAuthorization;
  readonly rules: ReleaseRules;
  readonly keyring: Keyring;
  readonly releases: ReleaseLog;
}

/**
 * GetAppKey. The only file that sequences its steps.
 * @throws ServiceError INVALID_ARGUMENT for an unknown version; what `admit` throws, in the context "App not allowed";
 *   what `ReleaseLog` throws
 */
export async function releaseAppKey(
  { apiVersion, peer, client, ...caller }: AppKeyRequest,
  { self, rules, keyring, releases }: ReleaseDependencies,
): Promise<ReleasedAppKeys> {
  if (apiVersion > 1) throw invalidArgument(`Unsupported API version: ${apiVersion}`);
  await self.check();
  const isPinned = client === 'pinned';
  const request = { ...caller, isPinned, isForBoot: true, view: 'runtime', operation: 'app_get_key' } as const;
  const admission = await admit(request, rules).catch((error: unknown) => {
    throw isClosedGate(error) ? error : withContext(error, 'App not allowed');
  });
  await releases.append({ method: 'GetAppKey', peer, verified: caller.verified, admission, client });
  const { bootInfo, gatewayAppId, keyEpochs, declaredKeys } = admission;
  const { appEpoch } = keyEpochs;
  const { deriver, rootCa } = keyring.at(keyEpochs.rootEpoch);
  const appId = Buffer.from(bootInfo.appId, 'hex');
  const { key, signature } = deriver.k256(appId, appEpoch);
  return {
    ...keyEpochs,
    rootCaCert: rootCa.certificatePem,
    diskCryptKey: deriver.disk(appId, appEpoch, Buffer.from(bootInfo.instanceId, 'hex')),
    envCryptKey: deriver.environment(appId, appEpoch).secret,
    k256Key: key.scalar,
    k256Signature: signature,
    gatewayAppId,
    osImageHash: Buffer.from(bootInfo.osImageHash, 'hex'),
    sealedEnvKey: deriver.sealedEnvironment(appId, appEpoch).secret,
    ...(declaredKeys && { declaredKeys: { names: [...declaredKeys] } }),
    ...(isCompromised(keyEpochs, compromiseOf(admission, keyring)) && { leaked: true }),
  };
}

/** This refusal is returned without context, as by the existing KMS (notes/kms.md section 21). */
function isClosedGate(error: unknown): boolean {
  return error instanceof AppraisalError && error.code === 'RELEASE_GATE_CLOSED';
}
