import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  type AuditCheckpointSchema,
  type GetMetaResponseSchema,
  KMS,
  ReadOnly,
} from '../../../gen/dstack/kms/v1/kms_pb.js';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.js';
import { MAX_SENT_BOOT_RECORD } from '../../attestation/gpu/boot-record.js';
import { peerText } from '../../http/caller/caller.js';
import { rateLimitKey } from '../../http/caller/peer-key.js';
import { healthRoute } from '../../http/rest/health-route.js';
import type { CallContext } from '../../http/method.js';
import type { EnvEncryptKeys } from '../env-encrypt-key.js';
import { identityBundle, type SvidDependencies } from '../identity/admit-identity.js';
import { issueJwtSvid } from '../identity/issue-jwt-svid.js';
import { issueSvid } from '../identity/issue-svid.js';
import type { LogCheckpoint } from '../log-checkpoint.js';
import type { Meta } from '../meta.js';
import { type ReleaseDependencies, releaseAppKey } from '../release-app-key.js';
import type { KmsKeyDependencies } from '../release-kms-keys.js';
import { type NamedKeyDependencies, releaseNamedKey } from '../release-named-key.js';
import type { SessionBindings } from '../session-binding.js';
import { type SignCertificateDependencies, signCertificate } from '../sign-certificate.js';
import type { TempCa } from '../temp-ca.js';
import { retriedAfterActivation } from './across-activation.js';
import { EVIDENCE_BODY, type HandoverDependencies, handoverRows, VM_CONFIG_BODY } from './handover.js';
import { epochsUnderPin } from '../epochs/pinned-epoch.js';
import { bootstrapResponse } from './bootstrap-response.js';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.js';
import { readyUrl } from './ready-url.js';
import type { ReadinessReport } from '../readiness/readiness.js';
import { anonymous, attested, type Rpcs, rpcs, type Served } from '../../http/rpcs.js';

export interface KmsDependencies extends HandoverDependencies {
  readonly release: ReleaseDependencies &
    NamedKeyDependencies &
    KmsKeyDependencies &
    SignCertificateDependencies &
    SvidDependencies;
  readonly environment: EnvEncryptKeys;
  readonly tempCa: () => Promise<TempCa>;
  readonly meta: () => Promise<Meta>;
  /** See `RootRotation.servedLater`. */
  readonly servedLater: () => Uint8Array[];
  readonly readiness: () => Promise<ReadinessReport>;
}

/** Bytes of a request with a `vm_config` and a boot record of GPUs, in hex. */
const APP_KEY_BODY = VM_CONFIG_BODY + 2 * MAX_SENT_BOOT_RECORD;

const APP_NOT_ATTESTED = 'App not allowed: No attestation provided';

/**
 * Keys need evidence on the connection. Certificates and tokens are judged by that in the request; the rest is public.
 * @param metrics null: `/metrics` is not served
 */
export function kmsService(dependencies: KmsDependencies, metrics: MetricsText | null): Served {
  const { release, tempCa, sessions, readiness } = dependencies;
  const bound = attestedAndBound(sessions);
  return rpcs(
    KMS,
    {
      getKey: bound(
        APP_NOT_ATTESTED,
        ({ name, launchTicket, gpuBootRecord, rootEpoch, appEpoch, pinnedCaPubkey }, verified, { caller, session }) =>
          releaseNamedKey(
            {
              name,
              launchTicket,
              gpuBootRecord,
              epochs: epochsUnderPin(release.keyring, pinnedCaPubkey, { rootEpoch, appEpoch }),
              sessionBound: sessions.boundMachine(session) !== null,
              verified,
              peer: peerText(caller.peer),
            },
            release,
          ),
        {
          maxBody: APP_KEY_BODY,
          mainFields: ['name'],
          prpcAliases: ['getKey'],
          rawBody: ({ key }) => key,
          releases: true,
        },
      ),

      getAppKey: bound(
        APP_NOT_ATTESTED,
        async (
          { apiVersion, vmConfig, launchTicket, gpuBootRecord, rootEpoch, appEpoch, pinnedCaPubkey },
          verified,
          { caller, session },
        ) => {
          const { rootCaCert, gatewayAppId, ...keys } = await releaseAppKey(
            {
              apiVersion,
              vmConfig,
              launchTicket,
              gpuBootRecord,
              epochs: epochsUnderPin(release.keyring, pinnedCaPubkey, { rootEpoch, appEpoch }),
              sessionBound: sessions.boundMachine(session) !== null,
              verified,
              peer: peerText(caller.peer),
            },
            release,
          );
          return { caCert: rootCaCert, tproxyAppId: gatewayAppId, gatewayAppId, ...keys };
        },
        { maxBody: APP_KEY_BODY, releases: true },
      ),

      ...handoverRows('rpc', () => dependencies),

      // No evidence is needed on the connection: `signCertificate` judges that in the request.
      signCert: anonymous(
        async ({ apiVersion, csr, signature, vmConfig, launchTicket, gpuBootRecord }, call) => {
          const request = {
            apiVersion,
            csr,
            signature,
            vmConfig,
            launchTicket,
            gpuBootRecord,
            ...originOf(call, sessions),
          };
          return { certificateChain: [...(await signCertificate(request, release))] };
        },
        { maxBody: EVIDENCE_BODY, releases: true },
      ),

      issueSvid: anonymous((request, call) => issueSvid({ ...request, ...originOf(call, sessions) }, release), {
        maxBody: EVIDENCE_BODY,
        releases: true,
      }),

      issueJwtSvid: anonymous((request, call) => issueJwtSvid({ ...request, ...originOf(call, sessions) }, release), {
        maxBody: EVIDENCE_BODY,
        releases: true,
      }),

      getIdentityBundle: anonymous(() => identityBundle(release)),

      ...publicRows(() => dependencies),

      getTempCaCert: anonymous(async () => {
        const { tempCaCert, tempCaKey, rootCaCert, rootLinks } = await tempCa();
        return { tempCaCert, tempCaKey, caCert: rootCaCert, rootLinks: [...rootLinks] };
      }),
    },
    [healthRoute(), readyUrl(readiness), ...(metrics === null ? [] : [metricsUrl(metrics)])],
  );
}

/** The read-only listener (spec/epochs.md section 5). */
export function readOnlyService(current: () => KmsDependencies): Served {
  const served = rpcs(ReadOnly, publicRows(current), [healthRoute()]);
  return { ...served, bindings: served.bindings.map((binding) => retriedAfterActivation(binding, current)) };
}

function publicRows(current: () => KmsDependencies): Rpcs<typeof ReadOnly> {
  return {
    getAppEnvEncryptPubKey: anonymous(({ appId }, { caller }) =>
      current().environment.get(appId, rateLimitKey(caller.peer)),
    ),

    getSealedEnvPubKey: anonymous(({ appId }, { caller }) =>
      current().environment.getSealed(appId, rateLimitKey(caller.peer)),
    ),

    getMeta: anonymous(async () => {
      const { meta, release, servedLater } = current();
      return metaResponse(await meta(), release, servedLater());
    }),
  };
}

/** Where a request that carries its own evidence comes from. */
function originOf(call: CallContext, sessions: SessionBindings) {
  return {
    boundMachine: sessions.boundMachine(call.session),
    sender: rateLimitKey(call.caller.peer),
    identified: (verified: VerifiedAttestation) => call.concerns({ status: 'verified', verified }),
    peer: peerText(call.caller.peer),
  };
}

/** Like `attested`, but refuses a session that is not bound to the caller's machine, where binding is required. */
function attestedAndBound(sessions: SessionBindings): typeof attested {
  return (refusal, handler, options) => {
    const checked: typeof handler = (request, verified, call) => {
      sessions.boundMachine(call.session);
      return handler(request, verified, call);
    };
    return attested(refusal, checked, options);
  };
}

function metaResponse(
  meta: Meta,
  { keyring, rules }: ReleaseDependencies,
  laterK256Pubkeys: Uint8Array[],
): MessageInitShape<typeof GetMetaResponseSchema> {
  const { development, bootstrapInfo, audit } = meta;
  const { gatewayAppId, kmsContractAddress, chainId, appImplementation } = meta.authorizer;
  return {
    caCert: meta.rootCaCert,
    allowAnyUpgrade: development,
    k256Pubkey: meta.k256PublicKey,
    ...(bootstrapInfo === null ? {} : { bootstrapInfo: bootstrapResponse(bootstrapInfo) }),
    isDev: development,
    osImageVerification: rules.images !== null,
    authApiInfo: meta.authorizer.authApiInfo ?? '',
    earlierK256Pubkeys: keyring.epochs.slice(0, keyring.currentEpoch).map(({ k256 }) => k256.publicKey),
    laterK256Pubkeys,
    ...(gatewayAppId === null ? {} : { gatewayAppId }),
    ...(kmsContractAddress === null ? {} : { kmsContractAddress }),
    ...(chainId === null ? {} : { chainId }),
    ...(appImplementation === null ? {} : { appAuthImplementation: appImplementation }),
    ...(audit.own === null ? {} : { auditCheckpoint: checkpointMessage(audit.own) }),
    ...(meta.backup === null ? {} : { backup: { ...meta.backup, holders: [...meta.backup.holders] } }),
    peerAuditCheckpoints: audit.peers.map(checkpointMessage),
  };
}

function checkpointMessage(checkpoint: LogCheckpoint): MessageInitShape<typeof AuditCheckpointSchema> {
  const bytes = (text: string): Uint8Array<ArrayBuffer> => Uint8Array.from(Buffer.from(text, 'hex'));
  return {
    log: bytes(checkpoint.log),
    count: BigInt(checkpoint.count),
    head: bytes(checkpoint.head),
    timestamp: BigInt(checkpoint.time),
    signature: bytes(checkpoint.signature),
    publicKey: bytes(checkpoint.publicKey),
    keySignature: bytes(checkpoint.keySignature),
  };
}
