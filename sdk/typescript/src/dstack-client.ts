import { isUint8Array } from 'node:util/types';
import { AgentConnection, type ClientOptions } from './agent-connection.ts';
import type { Answer } from './answer.ts';
import {
  type AttestationEndpoint,
  attestationEndpoint,
  type AttestationEndpointOptions,
} from './attestation-endpoint.ts';
import { answerChallenge, type Challenge } from './challenge.ts';
import { DstackError } from './dstack-error.ts';
import { DerivedKey, type TlsKey, type Token } from './keys.ts';
import type {
  AttestResponse,
  GpuInfoResponse,
  InfoResponse,
  QuoteResponse,
  SignatureAlgorithm,
  SignResponse,
  TcbInfo,
  TlsKeyOptions,
  VerifyResponse,
  VersionResponse,
} from './messages.ts';
import type { KeyEpochs } from './messages-v1.ts';
import { checkKeyName, checkMissingEpochs } from './missing-value.ts';
import { checkSurplus, NO_EPOCHS, readCertificateOptions, readEpochs } from './options.ts';
import { readEvidence, readQuote, readSignature, readTlsKey, readToken, readVersion } from './results.ts';
import { demandAwait } from './secret.ts';

const PROBE_MS = 500;
const NEEDS_AGENT = 'named epochs need the agent of dstack-node';

/**
 * The guest agent of this confidential VM or enclave. Every method may throw a `DstackError`. Text given as data is
 * sent as UTF-8.
 */
export class DstackClient {
  readonly #agent: AgentConnection;

  /**
   * @param endpoint path of a unix socket, or an http(s) URL. Default: `DSTACK_SIMULATOR_ENDPOINT`, else
   *   `/var/run/dstack.sock`
   */
  constructor(endpoint?: string, options: ClientOptions = {}) {
    checkSurplus('DstackClient(endpoint, options)', arguments, 2);
    this.#agent = new AgentConnection(endpoint, options);
  }

  /**
   * A key of this application: the same path gives the same 32 bytes in every instance, and other bytes in every other
   * application.
   * @param path a missing one throws a `TypeError`, and so does one with a part such as `undefined`
   * @param purpose goes into the signature chain and does not change the key
   * @param algorithm what the signature chain vouches for; does not change the key
   * @param epochs those of an earlier key, to get it again after a rotation
   */
  async getKey(
    path: string,
    purpose = '',
    algorithm?: 'secp256k1' | 'ed25519',
    epochs: KeyEpochs = NO_EPOCHS,
  ): Promise<DerivedKey> {
    checkKeyName('path', path);
    for (const [name, value] of Object.entries({ purpose, algorithm }))
      if (typeof (value ?? '') !== 'string')
        throw new TypeError(`getKey(path, purpose, algorithm, epochs): ${name} must be a string`);
    if (algorithm === undefined && /^(?:secp256k1|ed25519)$/.test(purpose)) {
      throw new TypeError(
        `getKey(path, purpose, algorithm): ${purpose} is an algorithm. For getKey(domain, algorithm), which gives ` +
          'other keys, use DstackClientV1',
      );
    }
    checkSurplus('getKey(path, purpose, algorithm, epochs)', arguments, 4);
    const { rootEpoch, appEpoch } = readEpochs('getKey', epochs);
    checkMissingEpochs('getKey', arguments, 3, { rootEpoch, appEpoch });
    const request = { path, purpose, algorithm: algorithm ?? 'secp256k1' };
    if (rootEpoch === undefined && appEpoch === undefined)
      return keyOf(await this.#agent.call('/GetKey', { ...request, with_epochs: true }));
    const key = keyOf(await this.#agent.call('/GetKey', { ...request, root_epoch: rootEpoch, app_epoch: appEpoch }));
    // Upstream's agent ignores the epochs, and answers with the key of its boot.
    if (key.root_epoch !== (rootEpoch ?? key.root_epoch) || key.app_epoch !== (appEpoch ?? key.app_epoch))
      throw new DstackError('INVALID_ANSWER', `the guest agent ignored the epochs: ${NEEDS_AGENT}`);
    return key;
  }

  /** A new random P-256 key and a certificate for it, signed by the application's CA. */
  async getTlsKey(options: TlsKeyOptions = {}): Promise<TlsKey> {
    checkSurplus('getTlsKey(options)', arguments, 1);
    const answer = await this.#agent.call('/GetTlsKey', certificateRequest('getTlsKey', options));
    return readTlsKey(answer);
  }

  /**
   * A token with which this application logs in to another service. The agent caches tokens, so ask before each use.
   * @param audience the name that the service expects in the claim `aud`
   */
  async getToken(audience: string): Promise<Token> {
    checkSurplus('getToken(audience)', arguments, 1);
    const answer = await this.#agent.call('/GetToken', { audience }).catch((error: unknown) => {
      // Upstream's agent sends no code, so only the text tells that it lacks the method.
      if (!(error instanceof DstackError) || error.message !== 'Service not found: GetToken') throw error;
      throw new DstackError('REFUSED', 'this guest agent gives no tokens: they need the agent of dstack-node');
    });
    return readToken(answer);
  }

  /**
   * The whole of `GET /attestation`, as a listener for node:http, node:http2 or Express. Visitors who ask at the same
   * time share one piece of evidence, which also names the keys of `certificates`. Make it once, and use it for all.
   */
  attestationEndpoint(options: AttestationEndpointOptions = {}): AttestationEndpoint {
    checkSurplus('attestationEndpoint(options)', arguments, 1);
    return attestationEndpoint(this.#agent, '/Attest', options);
  }

  /**
   * The answer to `GET /attestation?challenge=…`, to be sent as JSON. It works on any platform, and no input gets
   * the caller a key. The evidence is over SHA-512 of "dstack-challenge:" and the challenge. So attest no statement of
   * your own under that tag.
   * @param challenge 1 to 64 bytes; text is read as hex
   * @throws DstackError `INVALID_CHALLENGE` is the caller's mistake (status 400). After any other code the caller should
   *   try again (status 503)
   */
  async answerChallenge(challenge: Challenge): Promise<AttestResponse> {
    checkSurplus('answerChallenge(challenge)', arguments, 1);
    return answerChallenge(challenge, this.#agent, '/Attest');
  }

  /**
   * A quote of Intel TDX. Other platforms fail with `UNSUPPORTED_PLATFORM`: use `attest` there.
   * Pass no caller's bytes, which can get the caller a certificate of the application. Use `answerChallenge`.
   * @param reportData at most 64 bytes; the hardware signs them, padded with zeros
   */
  async getQuote(reportData: string | Uint8Array): Promise<QuoteResponse> {
    checkSurplus('getQuote(reportData)', arguments, 1);
    const report_data = hex('reportData', reportData);
    return readQuote(await this.#agent.call('/GetQuote', { report_data }), report_data);
  }

  /**
   * Evidence on any platform. Pass no caller's bytes, which can get the caller a certificate of the application.
   * Use `answerChallenge`.
   * @param reportData at most 64 bytes, or 32 on SEV-SNP; the hardware signs them, padded with zeros
   */
  async attest(reportData: string | Uint8Array): Promise<AttestResponse> {
    checkSurplus('attest(reportData)', arguments, 1);
    const report_data = hex('reportData', reportData);
    return {
      attestation: readEvidence(await this.#agent.call('/Attest', { report_data }), 'attestation', report_data),
    };
  }

  async info(): Promise<InfoResponse> {
    const answer = await this.#agent.call('/Info', {});
    return {
      app_id: answer.text('app_id'),
      instance_id: answer.text('instance_id'),
      app_cert: answer.text('app_cert'),
      tcb_info: readTcbInfo(answer),
      app_name: answer.text('app_name'),
      device_id: answer.text('device_id'),
      mr_aggregated: answer.text('mr_aggregated', ''),
      os_image_hash: answer.text('os_image_hash', ''),
      key_provider_info: answer.text('key_provider_info'),
      compose_hash: answer.text('compose_hash'),
      vm_config: answer.text('vm_config', ''),
      cloud_vendor: answer.text('cloud_vendor', ''),
      cloud_product: answer.text('cloud_product', ''),
    };
  }

  async gpuInfo(): Promise<GpuInfoResponse> {
    return { attestation: (await this.#agent.call('/GpuInfo', {})).text('attestation') };
  }

  /** Measures an event into RTMR3, for the life of the instance. Agents of dstack 0.6 refuse this. */
  async emitEvent(event: string, payload: string | Uint8Array): Promise<void> {
    checkSurplus('emitEvent(event, payload)', arguments, 2);
    await this.#agent.call('/EmitEvent', { event, payload: hex('payload', payload) });
  }

  /** Signs with the application's key of the path `vms`. `getKey('vms')` returns that private key. */
  async sign(algorithm: SignatureAlgorithm, data: string | Uint8Array): Promise<SignResponse> {
    checkSurplus('sign(algorithm, data)', arguments, 2);
    const answer = await this.#agent.call('/Sign', { algorithm, data: hex('data', data) });
    return readSignature(answer, algorithm);
  }

  /**
   * Checks a signature with `publicKey`. The answer does not say whose key that is.
   * @throws DstackError `INVALID_SIGNATURE` unless the signature is valid
   */
  async verify(
    algorithm: SignatureAlgorithm,
    data: string | Uint8Array,
    signature: Uint8Array,
    publicKey: Uint8Array,
  ): Promise<VerifyResponse> {
    checkSurplus('verify(algorithm, data, signature, publicKey)', arguments, 4);
    const message = {
      algorithm,
      data: hex('data', data),
      signature: hex('signature', signature),
      public_key: hex('publicKey', publicKey),
    };
    if ((await this.#agent.call('/Verify', message)).flag('valid')) return { valid: true };
    throw new DstackError('INVALID_SIGNATURE', 'the signature is not valid for this data and this public key');
  }

  async version(): Promise<VersionResponse> {
    return readVersion(await this.#agent.call('/Version', {}));
  }

  /** True if an agent answers within half a second, and false for another service. Never throws. */
  async isReachable(): Promise<boolean> {
    // Upstream's older agents refuse the first call, and so does another service.
    for (const path of ['/Version', '/Info']) {
      const code = await this.#agent.call(path, {}, PROBE_MS).then(
        () => 'OK',
        (error: unknown) => (error instanceof DstackError ? error.code : 'UNREACHABLE'),
      );
      if (code !== 'REFUSED') return !['UNREACHABLE', 'TIMEOUT', 'INVALID_ANSWER'].includes(code);
    }
    return false;
  }
}

demandAwait(DstackClient.prototype, ['getKey', 'getTlsKey', 'getToken']);

function keyOf(answer: Answer): DerivedKey {
  const told = (name: string): number | null => (answer.has(name) ? answer.count(name) : null);
  const epochs = { root_epoch: told('root_epoch'), app_epoch: told('app_epoch') };
  if (answer.has('root_epoch') !== answer.has('app_epoch')) answer.invalid('one of the two epochs', 'there');
  return new DerivedKey(answer.bytes('key', 32), answer.byteStrings('signature_chain'), epochs);
}

/** Agents say that there are no registers with null or with "". */
function readTcbInfo(answer: Answer): TcbInfo {
  const info = Object(answer.json('tcb_info')) as TcbInfo;
  if (typeof info.app_compose !== 'string') answer.invalid('app_compose', 'a string');
  const registers = ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3'] as const;
  return { ...info, ...Object.fromEntries(registers.map((name) => [name, info[name] || null])) };
}

/** Shared by both generations of the API. */
export function certificateRequest(call: string, given: TlsKeyOptions): Readonly<Record<string, unknown>> {
  const options = readCertificateOptions(call, given);
  return {
    subject: options.subject ?? '',
    alt_names: options.altNames ?? [],
    usage_ra_tls: options.usageRaTls ?? false,
    usage_server_auth: options.usageServerAuth ?? true,
    usage_client_auth: options.usageClientAuth ?? false,
    not_before: options.notBefore,
    not_after: options.notAfter,
    with_app_info: options.withAppInfo ?? false,
  };
}

/** Text is taken as UTF-8. */
export function hex(name: string, data: string | Uint8Array): string {
  if (!isTextOrBytes(data)) throw new TypeError(`${name} must be a string or bytes`);
  return (typeof data === 'string' ? Buffer.from(data, 'utf8') : Buffer.from(data)).toString('hex');
}

/** `Buffer.from` cuts each element of a list to a byte, and finds nothing in a `DataView`. */
function isTextOrBytes(data: unknown): boolean {
  if (typeof data === 'string' || isUint8Array(data)) return true;
  if (typeof data !== 'object' || data === null) return false;
  if (!('length' in data)) return !ArrayBuffer.isView(data) && ('byteLength' in data || 'data' in data);
  return Array.from(data as ArrayLike<number>).every((byte) => Number.isInteger(byte) && byte >= -128 && byte <= 255);
}
