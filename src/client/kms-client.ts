import { MAX_SENT_BOOT_RECORD } from '../attestation/gpu/boot-record.ts';
import { Recent } from '../lib/async/recent.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { KmsMethod, RequestOf, ResponseOf } from './messages.ts';
import { declaredKeysOf, epochsOf, sealedEnvKeyOf } from './app-keys.ts';
import type { KmsAppKeys, KmsKeySource } from './provision.ts';
import { certificateEnd } from '../lib/x509/certificate-end.ts';
import { decodeCsr } from '../lib/x509/csr.ts';
import { verifiedServerCa } from '../lib/x509/server-ca.ts';
import type { SignedChain } from './cert-signer.ts';
import { caName } from '../lib/x509/root-list.ts';
import {
  type ClientCertificateOptions,
  makeClientCertificate,
  readTempCa,
  type TempCa,
} from './temp-ca-certificate.ts';
import { checkEpochs, type EpochOptions, type KeyWithEpochs } from './key-epochs.ts';
import { createKmsCall, type KmsCallOptions, type KmsCallSession } from './kms-call.ts';
import { requireExporter } from './kms-session.ts';
import {
  areSignedKeys,
  checkMeta,
  checkSealingKey,
  isSvidOfBundle,
  KmsAnchors,
  type KmsResponse,
} from './kms-anchors.ts';
import {
  checkKmsServer,
  checkKmsUsage,
  checkRootPin,
  type KmsServerPolicy,
  onlyRoot,
  refuseTemporaryCa,
  successorOfPin,
} from './kms-server-trust.ts';
import { BindingDemanded } from './prpc-call.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';

/** Client of a KMS for an attested instance. Every method may throw KmsClientError or EvidenceSourceError. */
export interface KmsClient extends KmsKeySource {
  /** Root and temporary CA of this KMS, all PEM. The root is checked against the pin. */
  getTempCaCert(): Promise<TempCa>;
  getAppKey(vmConfig: string, epochs?: EpochOptions): Promise<KmsAppKeys>;
  /** One named key (spec/api.md section 2.1). */
  getKey(name: string, epochs?: EpochOptions): Promise<KeyWithEpochs>;
  /**
   * A certificate (notes/kms.md section 13.6), from any KMS under a root known beforehand. `csr` is version 2.
   */
  signCert(
    csr: Uint8Array,
    signature: Uint8Array,
    vmConfig: string,
    signal?: AbortSignal,
    proof?: Uint8Array | null,
  ): Promise<SignedChain>;
  /** These trust the KMS as `signCert` does. Their messages are written and read in guest-agent/. */
  getMeta(signal: AbortSignal): Promise<ResponseOf<'GetMeta'>>;
  getSealedEnvPubKey(appId: Uint8Array, signal: AbortSignal): Promise<ResponseOf<'GetSealedEnvPubKey'>>;
  getIdentityBundle(signal: AbortSignal): Promise<Bundle>;
  issueSvid(request: RequestOf<'IssueSvid'>, signal: AbortSignal): Promise<ResponseOf<'IssueSvid'>>;
  issueJwtSvid(request: RequestOf<'IssueJwtSvid'>, signal: AbortSignal): Promise<ResponseOf<'IssueJwtSvid'>>;
}

export interface KmsClientOptions extends ClientCertificateOptions, KmsCallOptions, KmsServerPolicy {
  /** Root known beforehand, PEM; null to take the one the KMS names, subject to `rootSpki`. */
  readonly rootPem: string | null;
  /** SubjectPublicKeyInfo (DER) the root must have; null for any. */
  readonly rootSpki: Uint8Array | null;
  /** The secp256k1 key of that root, for a KMS whose certificate lists none; undefined unless it is known, and of `epoch` if that is given. */
  readonly rootSigner?: ((epoch?: number) => Promise<Uint8Array | undefined>) | undefined;
  /** Presented with every request; "" or missing for none. */
  readonly launchTicket?: string;
  /** Reads the boot record of this machine's GPUs, which is presented likewise. */
  readonly gpuBootRecord?: () => Promise<Uint8Array>;
  /** The KMS proves every response, and this machine every request for itself. The KMS must support it (`core.require_session_binding`). */
  readonly bindSession: boolean;
  /** Milliseconds; notes/guest-agent.md section 13.1 unless given. */
  readonly totalTimeoutMs?: number;
  /** Asked for each request. Its signal aborts when nobody waits for any call of this client. */
  readonly unwanted?: () => AbortSignal;
}

/** Calls that the KMS answers for anybody, so only the KMS proves itself. */
const PUBLIC = new Set<KmsMethod>(['GetTempCaCert', 'GetMeta', 'GetSealedEnvPubKey', 'GetIdentityBundle']);
const TOTAL_TIMEOUT_MS = 60_000;
/** Certificates in the response of SignCert; it has three. */
const MAX_CHAIN = 16;
/**
 * Milliseconds for which a client certificate and the temporary CA are reused. Evidence from an NSM is too old within the
 * hour, and the temporary CA came over an unverified connection: a wrong one must not lock us out for ever.
 */
const REUSED_MS = 600_000;
/** Seconds before its end from which on the certificate of a known root is no longer used. */
const ROOT_END_MARGIN = 86_400;

/**
 * Follows the steps of notes/guest-agent.md section 13.1. Every response that a caller gets has passed `ask`, which binds the
 * session where that is demanded. The one exception is a bundle that equals the last bound one.
 * @throws ConfigError CONFIG_INVALID unless `url` is an https URL
 */
export function createKmsClient(options: KmsClientOptions): KmsClient {
  const call = createKmsCall({ ...options, askedRoot: options.rootSpki });
  const anchors = new KmsAnchors();
  const deadline = (signal?: AbortSignal): AbortSignal => {
    const timeout = AbortSignal.timeout(options.totalTimeoutMs ?? TOTAL_TIMEOUT_MS);
    const others = [signal, options.unwanted?.()].filter((one) => one !== undefined);
    return others.length === 0 ? timeout : AbortSignal.any([...others, timeout]);
  };

  // A pin is a key, and outlives its certificate. Then the KMS is asked for the present one, and checked as at a boot.
  const rootEnd = options.rootPem === null || options.rootSpki === null ? Infinity : endOf(options.rootPem);
  const knownRoot = (): string | null => (options.clock() < rootEnd - ROOT_END_MARGIN ? options.rootPem : null);

  const reused = { maxAgeMs: REUSED_MS, now: () => options.clock() * 1000 };
  // Anybody may have sent this. The root is checked against the pin, and the temporary CA signs only our own certificate.
  const tempCa = new Recent(async (): Promise<TempCa> => {
    const rootPem = knownRoot();
    const check = async (certificate: Uint8Array) => (rootPem === null ? null : checkKmsServer(certificate, options));
    const session = { trust: { rootPem, check }, client: null, bind: false };
    return pinnedTempCa(await call('GetTempCaCert', {}, session, deadline()), options.rootSpki);
  }, reused);
  const clientCertificate = new Recent(async () => makeClientCertificate(await tempCa.get(), options), reused);

  async function send<Name extends KmsMethod>(
    { method, body = {}, signal }: Question<Name>,
    bind: KmsCallSession['bind'],
  ): Promise<TrustedResponse<Name>> {
    const known = knownRoot();
    const rootPem = known ?? (await tempCa.get()).caCert;
    const isForKeys = method === 'GetAppKey' || method === 'GetKey';
    // Where no key is sent or received, a root known beforehand is enough to trust the KMS. Applications then get
    // certificates even while the services needed to verify the KMS's evidence are unreachable (spec/api.md section 1.7).
    const needsEvidence = isForKeys || bind === true || known === null;
    let roots: Roots = null;
    const check = async (certificate: Uint8Array) => {
      const server = needsEvidence ? await checkKmsServer(certificate, options) : null;
      roots = checkKmsUsage(certificate);
      return server;
    };
    const client = isForKeys || (bind !== false && !PUBLIC.has(method)) ? await clientCertificate.get() : null;
    const fields = await call(method, body, { trust: { rootPem, check }, client, bind }, deadline(signal));
    return { fields, roots, rootPem };
  }

  // Binding costs a quote, so frequent calls bind only where one side demands it.
  const ask = <Name extends KmsMethod>(question: Question<Name>): Promise<TrustedResponse<Name>> => {
    const bind = options.bindSession || (question.method === 'GetAppKey' && 'if possible');
    return send(question, bind).catch((error: unknown) => {
      if (error instanceof BindingDemanded) requireExporter();
      if (bind !== false || !(error instanceof BindingDemanded)) throw error;
      return send(question, 'if possible');
    });
  };

  /** For a response with trust anchors: the KMS proves the session unless known roots have signed them. */
  async function askForAnchors<Name extends KmsMethod>(
    question: Question<Name>,
    isSigned: (response: TrustedResponse<Name>) => boolean | Promise<boolean>,
    proven?: (fields: ResponseOf<Name>) => void,
  ): Promise<ResponseOf<Name>> {
    let response = await ask(question);
    if (!options.bindSession) {
      if (await isSigned(response)) return response.fields;
      response = await send(question, true).catch(refuseUnproven);
    }
    proven?.(response.fields);
    return response.fields;
  }

  async function acceptSignedBundle(bundle: Bundle, roots: Roots): Promise<boolean> {
    const own = roots === null ? await options.rootSigner?.() : undefined;
    const signerOf = (epoch: number) => (roots?.[epoch]?.isLeaked === false ? roots[epoch].signer : own);
    return anchors.acceptSignedBundle(bundle, signerOf) || anchors.isProvenBundle(bundle);
  }

  async function isSignedRelease({ fields, roots }: TrustedResponse<'GetAppKey'>, vmConfig: string): Promise<boolean> {
    const keys = readAppKeyResponse(fields);
    const epoch = keys.rootEpoch ?? 0;
    const signer = roots === null ? await options.rootSigner?.(epoch) : roots[epoch]?.signer;
    // Upstream's KMS cannot prove a session. A list lacks only a root that is newer than the connection.
    if (signer === undefined) return roots === null;
    return areSignedKeys(keys, { ...roots?.[epoch], signer }, (await clientCertificate.get()).own, vmConfig);
  }

  const forKeys = async ({ rootEpoch, appEpoch }: EpochOptions): Promise<RequestOf<'GetAppKey' | 'GetKey'>> => ({
    root_epoch: rootEpoch,
    app_epoch: appEpoch,
    ...(await presented(options)),
    pinned_ca_pubkey: options.rootSpki === null ? undefined : hex(options.rootSpki),
  });
  // The evidence in the request authorizes it (notes/kms.md section 13.6).
  const certify = async <Name extends Certifying>(
    method: Name,
    request: RequestOf<Name>,
    signal?: AbortSignal,
  ): Promise<Question<Name>> => ({
    method,
    body: { ...request, ...(await presented(options)) },
    signal,
  });
  return {
    getTempCaCert: async () =>
      options.bindSession
        ? pinnedTempCa((await ask({ method: 'GetTempCaCert' })).fields, options.rootSpki)
        : tempCa.get(),
    getMeta: async (signal) => checkMeta(await ask({ method: 'GetMeta', signal }), null),
    getSealedEnvPubKey: async (appId, signal) =>
      checkSealingKey(await ask({ method: 'GetSealedEnvPubKey', body: { app_id: hex(appId) }, signal }), appId),
    async getIdentityBundle(signal) {
      const question = { method: 'GetIdentityBundle', signal } as const;
      // A KMS makes one quote a second, and every agent polls.
      const polled = options.bindSession ? (await send(question, false)).fields : null;
      if (polled !== null && anchors.isProvenBundle(polled)) return polled;
      return askForAnchors(
        question,
        ({ fields, roots }) => acceptSignedBundle(fields, roots),
        (bundle) => anchors.provenBundle(bundle),
      );
    },
    issueSvid: async (request, signal) =>
      askForAnchors(
        await certify('IssueSvid', request, signal),
        ({ fields, roots }) => isSvidOfBundle(fields) && acceptSignedBundle(fields.object('bundle'), roots),
        (fields) => anchors.provenBundle(fields.object('bundle')),
      ),
    issueJwtSvid: async (request, signal) => (await ask(await certify('IssueJwtSvid', request, signal))).fields,
    async getAppKey(vmConfig, epochs = {}) {
      const { caCert } = await tempCa.get();
      const body: RequestOf<'GetAppKey'> = { api_version: 1, vm_config: vmConfig, ...(await forKeys(epochs)) };
      const fields = await askForAnchors({ method: 'GetAppKey', body }, (given) => isSignedRelease(given, vmConfig));
      checkEpochs(fields, epochs);
      const response = readAppKeyResponse(fields);
      // The CA of an earlier root never replaces the trusted one (notes/epochs.md section 14).
      if (epochs.rootEpoch !== undefined) return { ...response, caCert };
      // The root the instance is about to trust must be its pin, or else the one this connection was verified against.
      checkRootPin(response.caCert, options.rootSpki ?? checkRootPin(caCert, null));
      return { ...response, caCert: onlyRoot(response.caCert) };
    },
    async getKey(name, epochs = {}) {
      const response = (await ask({ method: 'GetKey', body: { name, ...(await forKeys(epochs)) } })).fields;
      return { key: response.hex('key', 32), ...checkEpochs(response, epochs) };
    },
    async signCert(csr, signature, vmConfig, signal, proof) {
      const request: RequestOf<'SignCert'> = {
        api_version: 2,
        csr: hex(csr),
        signature: hex(signature),
        vm_config: vmConfig,
        proof: proof ? hex(proof) : undefined,
      };
      const response = await askForAnchors(
        await certify('SignCert', request, signal),
        ({ fields, roots, rootPem }) => {
          const listed = (roots ?? []).flatMap(({ ca, isLeaked }) => (isLeaked ? [] : [ca]));
          const known = [caName(checkRootPin(rootPem, null)), ...listed];
          return anchors.isSignedChain(chainIn(fields), decodeCsr(csr, 2).spki, known);
        },
        (fields) => anchors.provenChain(chainIn(fields)),
      );
      const certificateChain = [...chainIn(response)];
      // The signing root follows the application's CA.
      const kmsServerCa = verifiedServerCa(response.optionalString('server_ca') ?? '', certificateChain[2] ?? '') ?? '';
      return { certificateChain, kmsServerCa };
    },
  };
}

type Bundle = ResponseOf<'GetIdentityBundle'>;
type Roots = KmsResponse<unknown>['roots'];
type Certifying = 'SignCert' | 'IssueSvid' | 'IssueJwtSvid';

interface Question<Name extends KmsMethod> {
  readonly method: Name;
  readonly body?: RequestOf<Name>;
  readonly signal?: AbortSignal | undefined;
}

interface TrustedResponse<Name extends KmsMethod> extends KmsResponse<ResponseOf<Name>> {
  /** The root that the connection was verified against. */
  readonly rootPem: string;
}

function pinnedTempCa(response: ResponseOf<'GetTempCaCert'>, pin: Uint8Array | null): TempCa {
  const found = readTempCa(response);
  try {
    checkRootPin(found.caCert, successorOfPin(pin, response));
  } catch (error) {
    refuseTemporaryCa(pin, found.tempCaCert);
    throw error;
  }
  return found;
}

function chainIn(response: ResponseOf<'SignCert'>): readonly string[] {
  const chain = response.strings('certificate_chain', MAX_CHAIN);
  if (chain.length === 0) throw response.refusal('certificate_chain', 'is empty');
  return chain;
}

function refuseUnproven(cause: unknown): never {
  if (!(cause instanceof KmsClientError) || cause.code === 'KMS_UNREACHABLE') throw cause;
  const text = 'no known root has signed the response, and the server does not prove that it is the KMS';
  throw new KmsClientError('KMS_NOT_TRUSTED', text, { cause });
}

/** Unix seconds. A root that cannot be read is left for the first connection to refuse. */
function endOf(rootPem: string): number {
  try {
    return certificateEnd(rootPem);
  } catch {
    return Infinity;
  }
}

/** Fields that a policy may ask for beside the evidence. A KMS that does not know them ignores them. */
async function presented({
  launchTicket = '',
  gpuBootRecord,
}: KmsClientOptions): Promise<
  Pick<RequestOf<Certifying | 'GetAppKey' | 'GetKey'>, 'launch_ticket' | 'gpu_boot_record'>
> {
  const record = (await gpuBootRecord?.()) ?? new Uint8Array();
  return {
    launch_ticket: launchTicket || undefined,
    gpu_boot_record: record.length === 0 || record.length > MAX_SENT_BOOT_RECORD ? undefined : hex(record),
  };
}

function readAppKeyResponse(response: ResponseOf<'GetAppKey'>): KmsAppKeys {
  return {
    caCert: response.string('ca_cert'),
    diskCryptKey: response.hex('disk_crypt_key', 32),
    envCryptKey: response.hex('env_crypt_key', 32),
    ...sealedEnvKeyOf(response),
    k256Key: response.hex('k256_key', 32),
    k256Signature: response.hex('k256_signature', 65),
    gatewayAppId: response.string('gateway_app_id'),
    osImageHash: response.hex('os_image_hash', null),
    ...epochsOf(response),
    ...declaredKeysOf(response),
    ...(response.boolean('leaked', false) && { isCompromised: true }),
  };
}
