import type { MessageInitShape } from '@bufbuild/protobuf';
import type { HandlerContext, ServiceImpl } from '@connectrpc/connect';
import {
  type AuditCheckpointSchema,
  type GetAppKeyRequest,
  type GetMetaResponseSchema,
  KMS,
  ReadOnly,
} from '../../../gen/dstack/kms/v1/kms_pb.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { callOf, evidenceOf } from '../../http/call.ts';
import { peerText } from '../../http/caller/caller.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import type { EnvEncryptKeys } from '../release/env-encrypt-key.ts';
import { identityBundle, type SvidDependencies } from '../identity/admit-identity.ts';
import { issueJwtSvid } from '../identity/issue-jwt-svid.ts';
import { issueSvid } from '../identity/issue-svid.ts';
import type { LogCheckpoint } from '../audit/log-checkpoint.ts';
import type { Meta } from '../status/meta.ts';
import { type AppKeyRequest, type ReleaseDependencies, releaseAppKey } from '../release/release-app-key.ts';
import type { KmsKeyDependencies } from '../release/release-kms-keys.ts';
import { type NamedKeyDependencies, releaseNamedKey } from '../release/release-named-key.ts';
import { type SignCertificateDependencies, signCertificate } from '../release/sign-certificate.ts';
import type { TempCa } from '../release/temp-ca.ts';
import { retriedAfterActivation } from './across-activation.ts';
import { type HandoverDependencies, handoverMethods } from './handover.ts';
import { epochsUnderPin } from '../epochs/pinned-epoch.ts';
import { bootstrapResponse } from './bootstrap-response.ts';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.ts';
import { readyUrl } from './ready-url.ts';
import type { ReadinessReport } from '../health/readiness.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';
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

/** @param metrics null: `/metrics` is not served */
export function kmsService(dependencies: KmsDependencies, metrics: MetricsText | null): Served {
  const metricsUrls = metrics === null ? [] : [metricsUrl(metrics)];
  return together(serve(KMS, kms(dependencies)), urls(healthRoute(), readyUrl(dependencies.readiness), ...metricsUrls));
}

/** The read-only listener (notes/epochs.md section 5). */
export function readOnlyService(current: () => KmsDependencies): Served {
  const served = together(serve(ReadOnly, publicMethods(current)), urls(healthRoute()));
  return { ...served, bindings: served.bindings.map((binding) => retriedAfterActivation(binding, current)) };
}

function kms(dependencies: KmsDependencies): ServiceImpl<typeof KMS> {
  const { release, tempCa, shown } = dependencies;
  return {
    getKey: (request, context) =>
      releaseNamedKey({ name: request.name, ...keyRequest(request, context, dependencies) }, release),

    async getAppKey(request, context) {
      const { apiVersion, vmConfig } = request;
      const asked = { apiVersion, vmConfig, ...keyRequest(request, context, dependencies) };
      const { rootCaCert, gatewayAppId, ...keys } = await releaseAppKey(asked, release);
      return { caCert: rootCaCert, tproxyAppId: gatewayAppId, gatewayAppId, ...keys };
    },

    ...handoverMethods('rpc', () => dependencies),

    signCert({ apiVersion, csr, signature, vmConfig, launchTicket, gpuBootRecord, proof }, context) {
      const request = { apiVersion, csr, signature, vmConfig, launchTicket, gpuBootRecord, proof };
      const shownRoot = shown.epochFor(callOf(context).session?.hello);
      return signCertificate({ ...request, shownRoot, ...originOf(context, dependencies) }, release);
    },

    issueSvid: (request, context) => issueSvid({ ...request, ...originOf(context, dependencies) }, release),

    issueJwtSvid: (request, context) => issueJwtSvid({ ...request, ...originOf(context, dependencies) }, release),

    getIdentityBundle: () => identityBundle(release),

    exchangeEpochs: (request) => dependencies.exchange.answer(request),

    ...publicMethods(() => dependencies),

    async getTempCaCert(_request, context) {
      const { tempCaCert, tempCaKey, rootCaCert, rootLinks } = await tempCa(callOf(context).session?.hello);
      return { tempCaCert, tempCaKey, caCert: rootCaCert, rootLinks: [...rootLinks] };
    },
  };
}

function publicMethods(current: () => KmsDependencies): ServiceImpl<typeof ReadOnly> {
  const shownRoot = (context: HandlerContext): number => current().shown.epochFor(callOf(context).session?.hello);
  const sender = (context: HandlerContext): string => rateLimitKey(callOf(context).caller.peer);
  return {
    getAppEnvEncryptPubKey: ({ appId }, context) =>
      current().environment.get(appId, sender(context), shownRoot(context)),

    getSealedEnvPubKey: ({ appId, appEpoch }, context) =>
      current().environment.getSealed(appId, sender(context), shownRoot(context), appEpoch),

    async getMeta(_request, context) {
      const { meta, release, fleet, servedLater } = current();
      const shown = shownRoot(context);
      return metaResponse(await meta(shown), release, fleet, servedLater(shown));
    },
  };
}

/** What GetKey and GetAppKey have in common. */
function keyRequest(
  request: Pick<GetAppKeyRequest, 'launchTicket' | 'gpuBootRecord' | 'rootEpoch' | 'appEpoch' | 'pinnedCaPubkey'>,
  context: HandlerContext,
  { release, sessions, shown }: KmsDependencies,
): Omit<AppKeyRequest, 'apiVersion' | 'vmConfig'> {
  const [verified, { caller, session }] = [evidenceOf(context), callOf(context)];
  const { launchTicket, gpuBootRecord, rootEpoch, appEpoch, pinnedCaPubkey } = request;
  // Throws for an unbound session where binding is required.
  const boundMachine = sessions.boundMachine(session);
  return {
    verified,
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
function originOf(context: HandlerContext, { sessions, shown }: KmsDependencies) {
  const call = callOf(context);
  return {
    trustedRoot: shown.trustedBy(call.session?.hello),
    boundMachine: sessions.boundMachine(call.session),
    sender: rateLimitKey(call.caller.peer),
    identified: (verified: VerifiedAttestation) => call.concerns({ status: 'verified', verified }),
    peer: peerText(call.caller.peer),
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
