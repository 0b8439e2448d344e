import { AgentConnection, type ClientOptions } from './agent-connection.ts';
import {
  type AttestationEndpoint,
  attestationEndpoint,
  type AttestationEndpointOptions,
} from './attestation-endpoint.ts';
import { answerChallenge, type Challenge } from './challenge.ts';
import { certificateRequest, hex } from './dstack-client.ts';
import { DstackError } from './dstack-error.ts';
import { DerivedKeyV1, type TlsKey } from './keys.ts';
import type { AttestResponse, TlsKeyOptions, VersionResponse } from './messages.ts';
import type { AttestResponseV1, GpuEvidence, InfoResponseV1, KeyEpochs } from './messages-v1.ts';
import { checkKeyName, checkMissingEpochs } from './missing-value.ts';
import { checkSurplus, NO_EPOCHS, readEpochs, readOptions } from './options.ts';
import { readEvidence, readGpuEvidence, readPublicKey, readTlsKey, readVersion } from './results.ts';
import { demandAwait } from './secret.ts';

/**
 * The v1 API of guest agents since dstack 0.6. **Its keys are other keys** than those of `DstackClient`, also for the
 * same name. Every method may throw a `DstackError`.
 */
export class DstackClientV1 {
  readonly #agent: AgentConnection;

  /** @param endpoint as for `DstackClient` */
  constructor(endpoint?: string, options: ClientOptions = {}) {
    checkSurplus('DstackClientV1(endpoint, options)', arguments, 2);
    this.#agent = new AgentConnection(endpoint, options);
  }

  /** A key of this application. Domain and algorithm both change the key. */
  async getKey(
    domain: string,
    algorithm: 'secp256k1' | 'ed25519',
    epochs: KeyEpochs = NO_EPOCHS,
  ): Promise<DerivedKeyV1> {
    checkSurplus('getKey(domain, algorithm, epochs)', arguments, 3);
    const { rootEpoch, appEpoch } = readEpochs('getKey', epochs);
    checkKeyName('domain', domain);
    checkMissingEpochs('getKey', arguments, 2, { rootEpoch, appEpoch });
    const message = { domain, algorithm, root_epoch: rootEpoch, app_epoch: appEpoch };
    const answer = await this.#agent.call('/v1/GetKey', message);
    const [root_epoch, app_epoch] = [answer.count('root_epoch'), answer.count('app_epoch')];
    // Agents without epochs ignore the fields and answer with a key of epoch 0.
    if (root_epoch !== (rootEpoch ?? root_epoch) || app_epoch !== (appEpoch ?? app_epoch))
      throw new DstackError('INVALID_ANSWER', 'the guest agent answered with a key of another epoch');
    const details = { public_key: readPublicKey(answer, algorithm), root_epoch, app_epoch };
    return new DerivedKeyV1(answer.bytes('key', 32), answer.byteStrings('signature_chain'), details);
  }

  /** A new random P-256 key and a certificate for it, signed by the application's CA. */
  async issueCert(options: TlsKeyOptions = {}): Promise<TlsKey> {
    checkSurplus('issueCert(options)', arguments, 1);
    const answer = await this.#agent.call('/v1/IssueCert', certificateRequest('issueCert', options));
    return readTlsKey(answer);
  }

  /** The whole of `GET /attestation`, as `DstackClient.attestationEndpoint`. */
  attestationEndpoint(options: AttestationEndpointOptions = {}): AttestationEndpoint {
    checkSurplus('attestationEndpoint(options)', arguments, 1);
    return attestationEndpoint(this.#agent, '/v1/Attest', options);
  }

  /** The answer to `GET /attestation?challenge=…`, as that of `DstackClient.answerChallenge`. */
  async answerChallenge(challenge: Challenge): Promise<AttestResponse> {
    checkSurplus('answerChallenge(challenge)', arguments, 1);
    return answerChallenge(challenge, this.#agent, '/v1/Attest');
  }

  /**
   * Evidence on any platform. Pass no caller's bytes, which can get the caller a certificate of the application.
   * Use `answerChallenge`.
   * @param reportData at most 64 bytes, or 32 on SEV-SNP; the hardware signs them, padded with zeros
   */
  async attest(
    reportData: string | Uint8Array,
    options: { readonly includeBoottimeGpuEvidence?: boolean } = {},
  ): Promise<AttestResponseV1> {
    checkSurplus('attest(reportData, options)', arguments, 2);
    const { includeBoottimeGpuEvidence } = readOptions('attest', options, ['includeBoottimeGpuEvidence']);
    const report_data = hex('reportData', reportData);
    const answer = await this.#agent.call('/v1/Attest', {
      report_data,
      include_boottime_gpu_evidence: includeBoottimeGpuEvidence ?? false,
    });
    return {
      attestation: readEvidence(answer, 'attestation', report_data),
      boottime_gpu_evidence: answer.answers('boottime_gpu_evidence').map((bundle) => readGpuEvidence(bundle)),
    };
  }

  /** Fresh evidence of the GPUs. @param nonce 32 bytes */
  async attestGpu(nonce: Uint8Array): Promise<readonly GpuEvidence[]> {
    checkSurplus('attestGpu(nonce)', arguments, 1);
    const sent = hex('nonce', nonce);
    const answer = await this.#agent.call('/v1/AttestGpu', { nonce: sent });
    const bundles = answer.answers('bundles').map((bundle) => readGpuEvidence(bundle, sent));
    return bundles.length > 0 ? bundles : answer.invalid('bundles', 'filled in');
  }

  async info(): Promise<InfoResponseV1> {
    const answer = await this.#agent.call('/v1/Info', {});
    return {
      app_id: answer.text('app_id'),
      app_name: answer.text('app_name'),
      compose_hash: answer.text('compose_hash'),
      app_compose: answer.text('app_compose'),
      instance_id: answer.text('instance_id'),
      device_id: answer.text('device_id'),
      os_image_hash: answer.text('os_image_hash', ''),
      mr_aggregated: answer.text('mr_aggregated', ''),
      vm_config: answer.text('vm_config'),
      key_provider_info: answer.text('key_provider_info'),
      cloud_vendor: answer.text('cloud_vendor'),
      cloud_product: answer.text('cloud_product'),
    };
  }

  async version(): Promise<VersionResponse> {
    return readVersion(await this.#agent.call('/v1/Version', {}));
  }
}

demandAwait(DstackClientV1.prototype, ['getKey', 'issueCert']);
