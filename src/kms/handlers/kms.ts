import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  type AuditCheckpointSchema,
  type GetAppKeyRequest,
  type GetMetaResponseSchema,
  KMS,
  ReadOnly,
} from '../../../gen/dstack/kms/v1/kms_pb.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { MAX_SENT_BOOT_RECORD } from '../../attestation/gpu/boot-record.ts';
import { peerText } from '../../http/caller/caller.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import type { CallContext } from '../../http/method.ts';
import type { EnvEncryptKeys } from '../release/env-encrypt-key.ts';
import { identityBundle, type SvidDependencies } from '../identity/admit-identity.ts';
import { issueJwtSvid } from '../identity/issue-jwt-svid.ts';
import { issueSvid } from '../identity/issue-svid.ts';
import type { LogCheckpoint } from '../audit/log-checkpoint.ts';
import type { Meta } from '../status/meta.ts';
import { type AppKeyRequest, type ReleaseDependencies, releaseAppKey } from '../release/release-app-key.ts';
import type { KmsKeyDependencies } from '../release/release-kms-keys.ts';
import { type NamedKeyDependencies, releaseNamedKey } from '../release/release-named-key.ts';
import type { SessionBindings } from '../admission/session-binding.ts';
import { type SignCertificateDependencies, signCertificate } from '../release/sign-certificate.ts';
import type { TempCa } from '../release/temp-ca.ts';
import { retriedAfterActivation } from './across-activation.ts';
import { EVIDENCE_BODY, type HandoverDependencies, handoverRows, VM_CONFIG_BODY } from './handover.ts';
import { epochsUnderPin } from '../epochs/pinned-epoch.ts';
import { bootstrapResponse } from './bootstrap-response.ts';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.ts';
import { readyUrl } from './ready-url.ts';
import type { ReadinessReport } from '../health/readiness.ts';
import { anonymous, attested, type Rpcs, rpcs, type Served } from '../../http/rpcs.ts';
import type { ShownRoots } from '../epochs/shown-roots.ts';
import type { ClientHello } from '../../http/caller/tls-session.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { readProof } from '../../lib/x509/dstack-extensions.ts';
import { isSystemReady } from '../../attestation/event-log/boundary.ts';
import type { EpochExchange } from '../replicas/epoch-exchange.ts';
import type { KeyClient } from '../release/release-log.ts';

export interface KmsDependencies extends HandoverDependencies {
  readonly release: ReleaseDependencies &
    NamedKeyDependencies &
    KmsKeyDependencies &
    SignCertificateDependencies &
    SvidDependencies;
  readonly environment: EnvEncryptKeys;
  readonly exchange: Pick<EpochExchange, 'answer'>;
  readonly shown: ShownRoots;
  readonly tempCa: (hello: ClientHello | undefined) => Promise<TempCa>;
  readonly meta: (shownRoot: number) => Promise<Meta>;
  /** See `RootRotation.servedLater`. */
  readonly servedLater: (shownRoot: number) => Uint8Array[];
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
  const { release, tempCa, shown, sessions, readiness } = dependencies;
  const bound = attestedAndBound(sessions);
  return rpcs(
    KMS,
    {
      getKey: bound(
        APP_NOT_ATTESTED,
        (request, verified, call) =>
          releaseNamedKey(
            { name: request.name, verified, ...keyRequest(request, verified, call, dependencies) },
            release,
          ),
        {
          maxBody: APP_KEY_BODY,
          strict: true,
          prpcAliases: ['getKey'],
          rawBody: ({ key }) => key,
          releases: true,
        },
      ),

      getAppKey: bound(
        APP_NOT_ATTESTED,
        async (request, verified, call) => {
          const { apiVersion, vmConfig } = request;
          const asked = { apiVersion, vmConfig, verified, ...keyRequest(request, verified, call, dependencies) };
          const { rootCaCert, gatewayAppId, ...keys } = await releaseAppKey(asked, release);
          return { caCert: rootCaCert, tproxyAppId: gatewayAppId, gatewayAppId, ...keys };
        },
        { maxBody: APP_KEY_BODY, strict: true, retiredFields: ['app_compose', 'upgradable'], releases: true },
      ),

      ...handoverRows('rpc', () => dependencies),

      // No evidence is needed on the connection: `signCertificate` judges that in the request.
      signCert: anonymous(
        async ({ apiVersion, csr, signature, vmConfig, launchTicket, gpuBootRecord, proof }, call) => {
          const request = {
            apiVersion,
            csr,
            signature,
            vmConfig,
            launchTicket,
            gpuBootRecord,
            proof,
            shownRoot: shown.epochFor(call.session?.hello),
            ...originOf(call, dependencies),
          };
          return signCertificate(request, release);
        },
        { maxBody: EVIDENCE_BODY, strict: true, releases: true },
      ),

      issueSvid: anonymous((request, call) => issueSvid({ ...request, ...originOf(call, dependencies) }, release), {
        maxBody: EVIDENCE_BODY,
        strict: true,
        releases: true,
      }),

      issueJwtSvid: anonymous(
        (request, call) => issueJwtSvid({ ...request, ...originOf(call, dependencies) }, release),
        {
          maxBody: EVIDENCE_BODY,
          strict: true,
          releases: true,
        },
      ),

      getIdentityBundle: anonymous(() => identityBundle(release)),

      // The MAC in the request proves a replica.
      exchangeEpochs: anonymous((request) => dependencies.exchange.answer(request)),

      ...publicRows(() => dependencies),

      getTempCaCert: anonymous(async (_request, { session }) => {
        const { tempCaCert, tempCaKey, rootCaCert, rootLinks } = await tempCa(session?.hello);
        return { tempCaCert, tempCaKey, caCert: rootCaCert, rootLinks: [...rootLinks] };
      }),
    },
    [healthRoute(), readyUrl(readiness), ...(metrics === null ? [] : [metricsUrl(metrics)])],
  );
}

/** The read-only listener (notes/epochs.md section 5). */
export function readOnlyService(current: () => KmsDependencies): Served {
  const served = rpcs(ReadOnly, publicRows(current), [healthRoute()]);
  return { ...served, bindings: served.bindings.map((binding) => retriedAfterActivation(binding, current)) };
}

function publicRows(current: () => KmsDependencies): Rpcs<typeof ReadOnly> {
  const shownRoot = ({ session }: CallContext): number => current().shown.epochFor(session?.hello);
  return {
    getAppEnvEncryptPubKey: anonymous(
      ({ appId }, call) => current().environment.get(appId, rateLimitKey(call.caller.peer), shownRoot(call)),
      { strict: true },
    ),

    getSealedEnvPubKey: anonymous(
      ({ appId, appEpoch }, call) =>
        current().environment.getSealed(appId, rateLimitKey(call.caller.peer), shownRoot(call), appEpoch),
      { strict: true },
    ),

    getMeta: anonymous(async (_request, call) => {
      const { meta, release, fleet, servedLater } = current();
      const shown = shownRoot(call);
      return metaResponse(await meta(shown), release, fleet, servedLater(shown));
    }),
  };
}

/** What GetKey and GetAppKey have in common. */
function keyRequest(
  request: Pick<GetAppKeyRequest, 'launchTicket' | 'gpuBootRecord' | 'rootEpoch' | 'appEpoch' | 'pinnedCaPubkey'>,
  verified: VerifiedAttestation,
  { caller, session }: CallContext,
  { release, sessions, shown }: KmsDependencies,
): Omit<AppKeyRequest, 'apiVersion' | 'vmConfig' | 'verified'> {
  const { launchTicket, gpuBootRecord, rootEpoch, appEpoch, pinnedCaPubkey } = request;
  const boundMachine = sessions.boundMachine(session);
  return {
    launchTicket,
    gpuBootRecord,
    epochs: epochsUnderPin(release.keyring, pinnedCaPubkey, { rootEpoch, appEpoch }),
    client: pinnedCaPubkey.length > 0 ? 'pinned' : unpinnedClient(verified),
    proof: session?.peerCertificate ? proofIn(session.peerCertificate).proof : undefined,
    shownRoot: shown.epochFor(session?.hello),
    sessionBound: boundMachine !== null,
    boundMachine,
    peer: peerText(caller.peer),
  };
}

function unpinnedClient({ attestation }: VerifiedAttestation): KeyClient {
  return isSystemReady(attestation.stack.runtimeEvents) ? 'application' : 'unpinned';
}

const proofIn = perObject((certificate: Uint8Array) => ({
  proof: readProof(parseCertificate(certificate)) ?? undefined,
}));

/** Where a request that carries its own evidence comes from. */
function originOf(call: CallContext, { sessions, shown }: KmsDependencies) {
  return {
    trustedRoot: shown.trustedBy(call.session?.hello),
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
  { keyring, rules, registry }: KmsDependencies['release'],
  { settingsDigest, backupReceipt }: KmsDependencies['fleet'],
  laterK256Pubkeys: Uint8Array[],
): MessageInitShape<typeof GetMetaResponseSchema> {
  const { development, bootstrapInfo, audit } = meta;
  const { gatewayAppId, kmsContractAddress, chainId, appImplementation, authApiInfo } = meta.authorizer;
  return {
    caCert: meta.rootCaCert,
    serverCa: meta.serverCa,
    allowAnyUpgrade: development,
    k256Pubkey: meta.k256PublicKey,
    ...(bootstrapInfo === null ? {} : { bootstrapInfo: bootstrapResponse(bootstrapInfo) }),
    isDev: development,
    osImageVerification: rules.images !== null,
    earlierK256Pubkeys: keyring.epochs.slice(0, meta.rootEpoch).map(({ k256 }) => k256.publicKey),
    laterK256Pubkeys,
    heldRootHashes: keyring.epochs.map((_, epoch) => Buffer.from(keyring.hashAt(epoch) ?? '', 'hex')),
    lacksRegisteredRoot: keyring.missing(registry()) !== null,
    replica: {
      rootEpoch: keyring.currentEpoch,
      policyDigest: meta.authorizer.policyDigest ?? '',
      policyRevision: meta.authorizer.policyRevision ?? 0,
      settingsDigest,
      backupReceipt: Buffer.from(backupReceipt, 'hex'),
    },
    ...(gatewayAppId === null ? {} : { gatewayAppId }),
    ...(kmsContractAddress === null ? {} : { kmsContractAddress }),
    ...(chainId === null ? {} : { chainId }),
    ...(appImplementation === null ? {} : { appAuthImplementation: appImplementation }),
    ...(authApiInfo === undefined ? {} : { authApiInfo }),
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
