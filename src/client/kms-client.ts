import type { AppraisalPolicy } from '../attestation/appraisal/policy.js';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.js';
import { MAX_SENT_BOOT_RECORD } from '../attestation/gpu/boot-record.js';
import { Recent } from '../lib/async/recent.js';
import { hex } from '../lib/encoding/hex.js';
import type { JsonFields } from '../lib/encoding/json-fields.js';
import { epochsOf, sealedEnvKeyOf } from './app-keys.js';
import type { KmsAppKeys, KmsKeySource } from './provision.js';
import { certificateEnd } from '../lib/x509/certificate-end.js';
import {
  type ClientCertificateOptions,
  makeClientCertificate,
  readTempCa,
  type TempCa,
} from './temp-ca-certificate.js';
import { checkEpochs, epochFields, type EpochOptions, type KeyWithEpochs } from './key-epochs.js';
import { createKmsCall, type KmsCallOptions, type KmsCallSession } from './kms-call.js';
import { checkKmsServer, checkKmsUsage, checkRootPin, refuseTemporaryCa, successorOfPin } from './kms-server-trust.js';
import { KmsClientError } from '../lib/errors/kms-client-error.js';

/** Client of a KMS for an attested instance. Every method may throw KmsClientError or EvidenceSourceError. */
export interface KmsClient extends KmsKeySource {
  /** Root and temporary CA of this KMS, all PEM. Fetched again after some minutes; the root is checked against the pin. */
  getTempCaCert(): Promise<TempCa>;
  getAppKey(vmConfig: string, epochs?: EpochOptions): Promise<KmsAppKeys>;
  /** One named key (spec/api.md section 2.1). */
  getKey(name: string, epochs?: EpochOptions): Promise<KeyWithEpochs>;
  /**
   * PEM chain, leaf first (spec/kms.md section 13.6), from any KMS under a root known beforehand. `csr` is version 2.
   */
  signCert(csr: Uint8Array, signature: Uint8Array, vmConfig: string, signal?: AbortSignal): Promise<readonly string[]>;
  /** These trust the KMS as `signCert` does. Their messages are written and read in guest-agent/. */
  getMeta(signal: AbortSignal): Promise<JsonFields>;
  getSealedEnvPubKey(appId: Uint8Array, signal: AbortSignal): Promise<JsonFields>;
  getIdentityBundle(signal: AbortSignal): Promise<JsonFields>;
  issueSvid(request: Readonly<Record<string, string>>, signal: AbortSignal): Promise<JsonFields>;
  issueJwtSvid(request: object, signal: AbortSignal): Promise<JsonFields>;
}

export interface KmsClientOptions extends ClientCertificateOptions, KmsCallOptions {
  readonly verifier: AttestationVerifier;
  /** Requirements for the evidence of the KMS; strict unless an operator relaxed them. */
  readonly appraisal: AppraisalPolicy;
  /** Root known beforehand, PEM; null to take the one the KMS names, subject to `rootSpki`. */
  readonly rootPem: string | null;
  /** SubjectPublicKeyInfo (DER) the root must have; null for any. */
  readonly rootSpki: Uint8Array | null;
  /** Accept a server certificate without attestation. One that carries an attestation must verify either way. */
  readonly insecureAllowUnattestedKms: boolean;
  /** Presented with every request; "" or missing for none. */
  readonly launchTicket?: string;
  /** Reads the boot record of this machine's GPUs, which is presented likewise. */
  readonly gpuBootRecord?: () => Promise<Uint8Array>;
  /** Both ends prove themselves on every connection. The KMS must support it (`core.require_session_binding`). */
  readonly bindSession: boolean;
  /** Milliseconds; spec/guest-agent.md section 13.1 unless given. */
  readonly totalTimeoutMs?: number;
}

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
 * Follows the steps of spec/guest-agent.md section 13.1. Only GetTempCaCert uses an unverified connection: it transfers
 * no secret, and its response is checked against the pin and against the next connection.
 * @throws ConfigError CONFIG_INVALID unless `url` is an https URL
 */
export function createKmsClient(options: KmsClientOptions): KmsClient {
  const call = createKmsCall({ ...options, askedRoot: options.rootSpki });
  const deadline = (signal?: AbortSignal): AbortSignal => {
    const timeout = AbortSignal.timeout(options.totalTimeoutMs ?? TOTAL_TIMEOUT_MS);
    return signal === undefined ? timeout : AbortSignal.any([signal, timeout]);
  };
  const trustOf = (rootPem: string): KmsCallSession['trust'] => ({
    rootPem,
    check: (certificate) => checkKmsServer(certificate, options),
  });

  // A pin is a key, and outlives its certificate. Then the KMS is asked for the present one, and checked as at a boot.
  const rootEnd = options.rootPem === null || options.rootSpki === null ? Infinity : endOf(options.rootPem);
  const knownRoot = (): string | null => (options.clock() < rootEnd - ROOT_END_MARGIN ? options.rootPem : null);

  const reused = { maxAgeMs: REUSED_MS, now: () => options.clock() * 1000 };
  const tempCa = new Recent(async (): Promise<TempCa> => {
    const known = knownRoot();
    const trust = known === null ? { rootPem: null, check: async () => null } : trustOf(known);
    const response = await call('GetTempCaCert', {}, { trust, client: null, bind: false }, deadline());
    const found = readTempCa(response);
    try {
      checkRootPin(found.caCert, successorOfPin(options.rootSpki, response));
    } catch (error) {
      refuseTemporaryCa(options.rootSpki, found.tempCaCert);
      throw error;
    }
    return found;
  }, reused);
  const clientCertificate = new Recent(async () => makeClientCertificate(await tempCa.get(), options), reused);
  // Binding costs a quote, so frequent calls bind only where the KMS demands it.
  const send = (method: string, body: Record<string, unknown>, session: KmsCallSession, signal: AbortSignal) =>
    call(method, body, session, signal).catch(async (error: unknown) => {
      if (session.bind !== false || !demandsBinding(error)) throw error;
      return call(method, body, { ...session, client: await clientCertificate.get(), bind: 'if possible' }, signal);
    });
  const attested = async (method: 'GetAppKey' | 'GetKey', body: Record<string, unknown>): Promise<JsonFields> => {
    const { caCert } = await tempCa.get();
    const session: KmsCallSession = {
      trust: trustOf(knownRoot() ?? caCert),
      client: await clientCertificate.get(),
      bind: options.bindSession || (method === 'GetAppKey' && 'if possible'),
    };
    const pin = options.rootSpki === null ? {} : { pinned_ca_pubkey: hex(options.rootSpki) };
    return send(method, { ...body, ...pin }, session, deadline());
  };
  // Where no key is sent or received, a root known beforehand is enough to trust the KMS. Applications then get
  // certificates even while the services needed to verify the KMS's evidence are unreachable (spec/api.md section 1.7).
  const publicSession = async (bind: boolean, known = knownRoot()): Promise<KmsCallSession> => ({
    trust:
      known === null || bind
        ? trustOf(known ?? (await tempCa.get()).caCert)
        : { rootPem: known, check: async (certificate) => (checkKmsUsage(certificate), null) },
    client: bind ? await clientCertificate.get() : null,
    bind,
  });
  // The evidence in the request authorizes it (spec/kms.md section 13.6).
  const certify = async (method: string, body: object, signal?: AbortSignal): Promise<JsonFields> =>
    send(
      method,
      { ...body, ...(await presented(options)) },
      await publicSession(options.bindSession),
      deadline(signal),
    );
  return {
    getTempCaCert: () => tempCa.get(),
    getMeta: async (signal) => call('GetMeta', {}, await publicSession(false), deadline(signal)),
    getSealedEnvPubKey: async (appId, signal) =>
      call('GetSealedEnvPubKey', { app_id: hex(appId) }, await publicSession(false), deadline(signal)),
    getIdentityBundle: async (signal) => call('GetIdentityBundle', {}, await publicSession(false), deadline(signal)),
    issueSvid: (request, signal) => certify('IssueSvid', request, signal),
    issueJwtSvid: (request, signal) => certify('IssueJwtSvid', request, signal),
    async getAppKey(vmConfig, epochs = {}) {
      const fields = await attested('GetAppKey', {
        api_version: 1,
        vm_config: vmConfig,
        ...(await presented(options)),
        ...epochFields(epochs),
      });
      checkEpochs(fields, epochs);
      const response = readAppKeyResponse(fields);
      const { caCert } = await tempCa.get();
      // The CA of an earlier root never replaces the trusted one (spec/epochs.md section 14).
      if (epochs.rootEpoch !== undefined) return { ...response, caCert };
      // The root the instance is about to trust must be its pin, or else the one this connection was verified against.
      checkRootPin(response.caCert, options.rootSpki ?? checkRootPin(caCert, null));
      return response;
    },
    async getKey(name, epochs = {}) {
      const response = await attested('GetKey', { name, ...(await presented(options)), ...epochFields(epochs) });
      return { key: response.hex('key', 32), ...checkEpochs(response, epochs) };
    },
    async signCert(csr, signature, vmConfig, signal) {
      const body = { api_version: 2, csr: hex(csr), signature: hex(signature), vm_config: vmConfig };
      const response = await certify('SignCert', body, signal);
      const chain = response.strings('certificate_chain', MAX_CHAIN);
      if (chain.length === 0) throw response.refusal('certificate_chain', 'is empty');
      return chain;
    },
  };
}

/** The code is UNAUTHORIZED for every refusal of evidence, so only the text tells. */
function demandsBinding(error: unknown): boolean {
  return (
    error instanceof KmsClientError && error.code === 'KMS_REFUSED' && error.message.includes('session is not bound')
  );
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
async function presented({ launchTicket = '', gpuBootRecord }: KmsClientOptions): Promise<Record<string, string>> {
  const record = (await gpuBootRecord?.()) ?? new Uint8Array();
  return {
    ...(launchTicket === '' ? {} : { launch_ticket: launchTicket }),
    ...(record.length === 0 || record.length > MAX_SENT_BOOT_RECORD ? {} : { gpu_boot_record: hex(record) }),
  };
}

function readAppKeyResponse(response: JsonFields): KmsAppKeys {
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
  };
}
