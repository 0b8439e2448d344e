import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import type { GpuSource } from '../../attestation/evidence/gpu-source.js';
import { keyPath } from '../derive-key.js';
import type { EpochPathKeys, PathKey } from '../epoch-keys.js';
import type { InstanceInfo } from '../info.js';
import type { MeasuredLog } from '../measured-log.js';
import { getNsmDocument } from '../nsm-document.js';
import type { Quoter } from '../quote.js';
import { openSealedEnv, type SealedEnvInputs } from '../sealed-env.js';
import type { AppSigner } from '../sign.js';
import type { TlsKeys } from '../tls-key.js';
import { verifySignature } from '../verify.js';
import type { CallScheduler } from '../../lib/async/call-scheduler.js';
import { evidenceOptions } from '../../http/evidence-options.js';
import { inTurn } from './in-turn.js';
import { infoMessage } from './instance.js';
import type { BuildVersion } from '../../lib/files/build-version.js';
import { getAttestationUrl } from './get-attestation-url.js';
import { getQuoteUrl, registersOf } from './get-quote-url.js';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.js';
import { anonymous, rpcs, type Served } from '../../http/rpcs.js';
import { wantedCertificate } from './wanted-certificate.js';

export interface GuestAgentDependencies {
  readonly evidence: EvidenceSource;
  readonly keys: EpochPathKeys;
  readonly sealing: SealedEnvInputs;
  readonly tlsKeys: TlsKeys;
  readonly quoter: Quoter;
  readonly log: MeasuredLog;
  readonly signer: AppSigner;
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly gpus: GpuSource;
  readonly metrics: MetricsText;
  readonly build: BuildVersion;
  /** Shared by the process: calls that make keys, sign or issue certificates take turns. */
  readonly turns: CallScheduler;
}

/**
 * The guest socket, in its older generation. Anybody who reaches it may call everything: access is controlled by the
 * mode of the socket file and by who has it mounted.
 * @param getQuoteEncoding of `GET /GetQuote` when a request names none
 */
export function guestAgentService(
  {
    evidence,
    keys,
    sealing,
    tlsKeys,
    quoter,
    log,
    signer,
    getInfo,
    gpus,
    metrics,
    build,
    turns,
  }: GuestAgentDependencies,
  getQuoteEncoding: 'base64' | 'hex' = 'base64',
): Served {
  return rpcs(
    GuestAgent,
    {
      getTlsKey: anonymous(
        inTurn(turns, 'large', (request, call) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(call))),
      ),

      getKey: anonymous(
        inTurn(turns, 'small', ({ path, name, purpose, algorithm, rootEpoch, appEpoch }) => {
          const key = keys.getKey({ path: keyPath(path, name), purpose, algorithm }, { rootEpoch, appEpoch });
          return key instanceof Promise ? key.then(keyResponse) : keyResponse(key);
        }),
        { mainFields: ['path', 'name'], prpcAliases: ['getKey'] },
      ),

      getQuote: anonymous(({ reportData }, call) => quoter.getQuote(reportData, evidenceOptions(call)), {
        mainFields: ['report_data'],
        moreForGet: registersOf,
      }),

      getAttestation: anonymous(
        async ({ userData, nonce, publicKey }, call) => ({
          document: await getNsmDocument(evidence, { userData, nonce, publicKey }, evidenceOptions(call)),
        }),
        { mainFields: ['user_data', 'nonce', 'public_key'] },
      ),

      attest: anonymous(
        async ({ reportData }, call) => ({
          attestation: await quoter.attest(reportData, evidenceOptions(call)),
        }),
        { mainFields: ['report_data'] },
      ),

      info: anonymous(async () => infoMessage(await getInfo())),

      gpuInfo: anonymous(async () => ({ attestation: Buffer.from(await gpus.bootRecord()).toString('utf8') })),

      emitEvent: anonymous(
        async ({ event, payload }) => {
          await log.emit(event, payload);
          return {};
        },
        { mainFields: ['payload'] },
      ),

      sign: anonymous(
        inTurn(turns, 'small', ({ algorithm, data }) => {
          const { signature, signatureChain, publicKey } = signer.sign(algorithm, data);
          return { signature, signatureChain: [...signatureChain], publicKey };
        }),
        { mainFields: ['data'] },
      ),

      verify: anonymous(
        inTurn(turns, 'small', ({ algorithm, data, signature, publicKey }) => ({
          valid: verifySignature({ algorithm, data, signature, publicKey }),
        })),
      ),

      version: anonymous(() => build),

      openSealedEnv: anonymous(
        inTurn(turns, 'large', async ({ sealedEnv }) => ({
          env: [...(await openSealedEnv(sealedEnv, sealing))].map(([key, value]) => ({ key, value })),
        })),
        { mainFields: ['sealed_env'] },
      ),
    },
    [getQuoteUrl(quoter, getQuoteEncoding), getAttestationUrl(evidence), metricsUrl(metrics)],
  );
}

function keyResponse(key: PathKey): Omit<PathKey, 'signatureChain'> & { signatureChain: Uint8Array[] } {
  return { ...key, signatureChain: [...key.signatureChain] };
}
