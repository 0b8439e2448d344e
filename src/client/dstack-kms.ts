import { randomBytes } from 'node:crypto';
import { isUint8Array } from 'node:util/types';
import { TlsKey, type TlsKeyOptions } from '../../sdk/typescript/src/index.ts';
import { STRICT_POLICY } from '../attestation/appraisal/policy.ts';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { ORDERED_NONCE } from '../attestation/evidence/ordered.ts';
import { publicServices } from '../attestation/public-services.ts';
import { vendorRoots } from '../attestation/roots/vendor-roots.ts';
import type { TrustRoots } from '../attestation/trust-roots.ts';
import { decodeAttestation } from '../attestation/wire/decode.ts';
import { deviceEvidence } from '../attester/device-evidence.ts';
import { deviceGpus } from '../attester/gpu/device-gpus.ts';
import { Recent } from '../lib/async/recent.ts';
import { randomP256Key } from '../lib/crypto/p256.ts';
import { p256KeyToPem } from '../lib/crypto/p256-pem.ts';
import { certificateReportData } from '../lib/crypto/report-data.ts';
import { allowChecksWithoutBinding } from '../lib/crypto/secp256k1-choice.ts';
import { readHex } from '../lib/encoding/hex.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { tryRead } from '../lib/errors/format-error.ts';
import { formatAppKeys } from './app-keys.ts';
import { asFetch } from './as-fetch.ts';
import { checkCertificateOptions, checkOptions, invalid, readProofKey } from './check-arguments.ts';
import { HttpClient } from '../http/client/client.ts';
import type { EpochOptions, KeyWithEpochs } from './key-epochs.ts';
import { attestedCsr } from './kms-cert-signer.ts';
import { createKmsClient, type KmsClient } from './kms-client.ts';
import { kmsLookup } from './lookup-order.ts';
import { KmsReplicas } from './kms-replicas.ts';
import { createKmsVerifier } from './kms-verifier.ts';
import { namedProxy, proxyRoute } from '../http/client/route.ts';
import { parseCertificate } from '../lib/x509/certificate.ts';
import { parsePemChain } from '../lib/x509/pem.ts';
import { type LaunchConfig, launchConfigOf, readLaunchConfig } from './launch-config.ts';
import type { DstackKmsOptions } from './options.ts';
import { type Prove, proofForCertificate, proveWith } from './prove.ts';
import { provisionFromKms } from './provision.ts';
import { checkKeyName, checkMissingEpochs, hasOption } from '../../sdk/typescript/src/missing-value.ts';
import { checkSurplus, readEpochs } from '../../sdk/typescript/src/options.ts';
import { conceal, concealBytes, demandAwait } from '../../sdk/typescript/src/secret.ts';

const DER_SEQUENCE = 0x30;
const NO_APP_ID =
  'DstackKms got no value for appId. Pass the id, or leave appId out for the id that the image of an enclave gives it';

/** `dstack get-key` takes a name as it was typed, so that data under a name such as `user/undefined` can be rescued. */
export let keyOfTypedName: (kms: DstackKms, name: string, epochs: EpochOptions) => Promise<KeyWithEpochs>;

/**
 * The KMS, for programs in a TEE that have no guest agent. Both ends attest themselves in their TLS certificates
 * (RA-TLS).
 */
export class DstackKms {
  readonly #evidence: Pick<EvidenceSource, 'attest'>;
  readonly #vmConfig: string;
  readonly #prove: Prove;
  readonly #replicas: KmsReplicas<KmsClient>;
  #callers = 0;
  #unwanted = new AbortController();

  static {
    keyOfTypedName = (kms, name, epochs) => kms.#ask((client) => client.getKey(name, epochs));
  }

  /** @throws ConfigError CONFIG_INVALID for a malformed option, or without URLs */
  constructor(given: DstackKmsOptions) {
    checkSurplus('DstackKms(options)', arguments, 1, invalid);
    const options = checkOptions(given);
    if (options.attest === undefined && options.appId === undefined && hasOption(given, 'appId'))
      throw invalid(NO_APP_ID);
    this.#evidence = ownEvidence(options);
    this.#vmConfig = options.vmConfig ?? '';
    const proofKey = readProofKey(options);
    this.#prove = proveWith(() => proofKey);
    const openTransport = proxyRoute(namedProxy(options.proxy), process.env);
    const shared = {
      evidence: this.#evidence,
      verifier: createKmsVerifier(
        options.sources ?? publicServices(asFetch(new HttpClient(openTransport))),
        trustedRoots(options),
        clock,
      ),
      appraisal: { ...STRICT_POLICY, ...options.tcb },
      rootPem: null,
      rootSpki: rootSpki(options),
      insecureAllowUnattestedKms: options.insecureAllowUnattestedKms ?? false,
      bindSession: options.bindSession ?? false,
      launchTicket: options.launchTicket ?? '',
      gpuBootRecord: async () => (await deviceGpus().bootRecord())?.evidence ?? new Uint8Array(),
      prove: this.#prove,
      clock,
      random,
      openTransport,
      unwanted: () => this.#unwanted.signal,
      ...(options.timeoutMs === undefined ? {} : { totalTimeoutMs: options.timeoutMs }),
    };
    const replicas = options.urls.map((url) => ({ url, client: createKmsClient({ ...shared, url }) }));
    this.#replicas = new KmsReplicas(replicas, undefined, kmsLookup(openTransport));
  }

  /**
   * One named key of this application, 32 bytes: the same that its guest agents return for this path.
   * @param epochs by default the current ones: after a rotation, the same name then gives another key
   * @throws KmsClientError, with the code of the KMS in `kmsCode`; EvidenceSourceError; ConfigError for a missing value
   */
  async getKey(name: string, epochs: EpochOptions = {}): Promise<Uint8Array> {
    return (await this.#getKey(name, epochs, arguments)).key;
  }

  /**
   * The same key with its epochs. Keep them beside what it encrypts.
   * @throws as `getKey`
   */
  async getKeyWithEpochs(name: string, epochs: EpochOptions = {}): Promise<KeyWithEpochs> {
    return this.#getKey(name, epochs, arguments);
  }

  async #getKey(name: string, epochs: EpochOptions, all: ArrayLike<unknown>): Promise<KeyWithEpochs> {
    checkSurplus('getKey(name, epochs)', all, 2, invalid);
    const wanted = readEpochs('getKey', epochs, invalid);
    checkKeyName('name', name, invalid);
    checkMissingEpochs('getKey', all, 1, wanted, invalid);
    const found = await this.#ask((kms) => kms.getKey(name, wanted));
    concealBytes(found.key);
    conceal(found, ({ key }) => key, "Buffer.from(its field key).toString('hex')");
    // JavaScript that copies them under the SDK's names must not get undefined, which asks for the current key.
    return Object.defineProperties(found, {
      root_epoch: { value: found.rootEpoch },
      app_epoch: { value: found.appEpoch },
    });
  }

  /**
   * A new random P-256 key and a certificate for it, signed by the CA of this application.
   * @throws as `getKey`
   */
  async getTlsKey(given: TlsKeyOptions = {}): Promise<TlsKey> {
    checkSurplus('getTlsKey(options)', arguments, 1, invalid);
    const options = checkCertificateOptions(given);
    const key = randomP256Key(random);
    const wanted = {
      subject: options.subject ?? '',
      altNames: options.altNames ?? [],
      serverAuth: options.usageServerAuth ?? true,
      clientAuth: options.usageClientAuth ?? false,
      embedQuote: options.usageRaTls ?? false,
      embedAppInfo: options.withAppInfo ?? false,
      notBefore: options.notBefore === undefined ? null : BigInt(options.notBefore),
      notAfter: options.notAfter === undefined ? null : BigInt(options.notAfter),
    };
    // In an enclave, the nonce keeps a server's key from getting the application's keys.
    const marked = wanted.serverAuth ? { nonce: ORDERED_NONCE } : {};
    const attest = (): Promise<Attestation> => this.#evidence.attest(certificateReportData(key.spki), marked);
    const { csr, signature } = await attestedCsr({ ...wanted, key, attest });
    const proof = await proofForCertificate(key, wanted, this.#prove, clock());
    const signed = await this.#ask((kms) => kms.signCert(csr, signature, this.#vmConfig, undefined, proof));
    return new TlsKey(p256KeyToPem(key), signed.certificateChain);
  }

  /**
   * All keys that a guest agent of this application gets at its start, as the JSON text of its keys file. Whoever has it
   * has every key of the application.
   * @throws as `getKey`
   */
  async getAppKeys(epochs: EpochOptions = {}): Promise<string> {
    checkSurplus('getAppKeys(epochs)', arguments, 1, invalid);
    const wanted = readEpochs('getAppKeys', epochs, invalid);
    checkMissingEpochs('getAppKeys', arguments, 0, wanted, invalid);
    await allowChecksWithoutBinding();
    return this.#ask((kms, url) => appKeysFile(kms, url, wanted));
  }

  /** A call to a slow KMS goes on after another has answered. It ends with the last caller, so that a program can end. */
  async #ask<T>(call: (kms: KmsClient, url: string) => Promise<T>): Promise<T> {
    this.#callers++;
    try {
      return await this.#replicas.ask(call);
    } finally {
      if (--this.#callers === 0) {
        this.#unwanted.abort();
        this.#unwanted = new AbortController();
      }
    }
  }
}

demandAwait(DstackKms.prototype, ['getKey', 'getKeyWithEpochs', 'getTlsKey', 'getAppKeys']);

function clock(): number {
  return Date.now() / 1000;
}

function random(length: number): Uint8Array {
  return Uint8Array.from(randomBytes(length));
}

/** A root in another form would be ignored, and the KMS then refused for no visible reason. */
function trustedRoots({ trustRoots }: DstackKmsOptions): TrustRoots {
  const given = trustRoots ?? {};
  const { tdx, nitroEnclave, nitroTpm, gcpTpm, sevSnp } = given;
  const isAbsentOrDer = (root: unknown): boolean =>
    root === undefined || root === null || (isUint8Array(root) && root[0] === DER_SEQUENCE);
  const roots = [tdx, nitroEnclave, nitroTpm, gcpTpm, ...Object.values(sevSnp ?? {})];
  if (typeof given !== 'object' || Symbol.iterator in given || !roots.every(isAbsentOrDer))
    throw invalid('trustRoots must name certificates in DER by platform, as in { tdx: bytes }');
  return { ...vendorRoots(), ...given };
}

/** The key to pin, from a certificate or from hex; null for none. */
function rootSpki({ root, insecureAllowUnpinnedKms = false }: DstackKmsOptions): Uint8Array | null {
  if (root === undefined) {
    if (insecureAllowUnpinnedKms) return null;
    throw invalid('root is missing: without it any server could be the KMS');
  }
  const key = tryRead(() => readHex(root, 1, Infinity));
  if (isUint8Array(key)) return key;
  try {
    const [der = new Uint8Array()] = parsePemChain(root, 1);
    return Uint8Array.from(parseCertificate(der).spki);
  } catch (cause) {
    throw new ConfigError('CONFIG_INVALID', 'root is neither a certificate in PEM nor a public key in hex', { cause });
  }
}

/**
 * All keys that an instance gets at boot from the KMS at `url`, as the text of `.appkeys.json` (notes/guest-agent.md section
 * 3.1).
 */
async function appKeysFile(kms: KmsClient, url: string, epochs: EpochOptions): Promise<string> {
  const connect = (): KmsClient => ({ ...kms, getAppKey: (vmConfig) => kms.getAppKey(vmConfig, epochs) });
  // An empty configuration stands for the one in the evidence.
  const source = { kmsUrls: [url], connect, vmConfig: '', onFailure: () => undefined };
  return formatAppKeys((await provisionFromKms(source)).keys);
}

/** Evidence of this machine: made by the given function, else by the TEE device. */
function ownEvidence(options: DstackKmsOptions): Pick<EvidenceSource, 'attest'> {
  const { attest } = options;
  if (attest === undefined) return fromDevice(options);
  return {
    async attest(reportData, { signal } = {}) {
      const attestation = decodeAttestation(await attest(reportData, signal));
      if (Buffer.compare(attestation.stack.reportData, reportData) !== 0)
        throw new EvidenceSourceError('DEVICE_FAILED', 'attest() returned evidence over other report data');
      return attestation;
    },
  };
}

/** Opens the device at the first call, so that a program without one can still be started. */
function fromDevice(options: DstackKmsOptions): Pick<EvidenceSource, 'attest'> {
  const appId = options.appId === undefined ? null : Uint8Array.from(Buffer.from(options.appId, 'hex'));
  const device = new Recent(async () =>
    deviceEvidence({ ...(await launchConfig(options)), appId, environment: process.env }),
  );
  return { attest: async (reportData, call) => (await device.get()).attest(reportData, call) };
}

/** Takes the launch configuration from the options, or else from the host. @throws ConfigError */
export async function launchConfig({
  vmConfig,
  mrConfig,
  sysConfigFile,
}: Omit<DstackKmsOptions, 'urls'>): Promise<LaunchConfig> {
  const found = vmConfig === undefined ? await readLaunchConfig(process.env, sysConfigFile) : launchConfigOf(vmConfig);
  return { ...found, mrConfig: mrConfig ?? found.mrConfig };
}
