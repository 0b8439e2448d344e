import type { ServiceImpl } from '@connectrpc/connect';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import type { GiveKey } from '../empty-name.ts';
import type { EpochPathKeys } from '../epoch-keys.ts';
import type { IdentitySource } from '../identity/workload-identity.ts';
import type { InstanceInfo } from '../info.ts';
import type { EvidenceMakers } from '../limited-evidence.ts';
import type { MeasuredLog } from '../measured-log.ts';
import { getNsmDocument } from '../nsm-document.ts';
import { openSealedEnv, type SealedEnvInputs } from '../sealed-env.ts';
import type { AppSigner } from '../sign.ts';
import { statementOf } from '../statement.ts';
import { verifySignature } from '../verify.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { infoMessage } from './instance.ts';
import { assertNamed } from './key-name.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { getQuoteUrl } from './get-quote-url.ts';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';
import { svidResponse } from './svid-response.ts';
import { wantedCertificate } from './wanted-certificate.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { base64Text, jsonResponse } from '../../http/rest/json-response.ts';
import { checkEncoding, checkParameters, queryBytes, wantsHex } from './query.ts';

export interface GuestAgentDependencies extends EvidenceMakers {
  readonly keys: EpochPathKeys;
  /** For every key that the application names. */
  readonly giveKey: GiveKey;
  readonly sealing: SealedEnvInputs;
  readonly log: MeasuredLog;
  readonly signer: AppSigner;
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly gpus: GpuSource;
  readonly identity: IdentitySource;
  readonly metrics: MetricsText;
  readonly build: BuildVersion;
}

function guestAgent(dependencies: GuestAgentDependencies): ServiceImpl<typeof GuestAgent> {
  const { tlsKeys, keys, giveKey, quoter, evidence, getInfo, gpus, log, signer, build, sealing, identity } =
    dependencies;
  return {
    getTlsKey: (request, context) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(context)),

    async getKey({ path, purpose, algorithm, rootEpoch, appEpoch, withEpochs }, context) {
      assertNamed('path', path, context);
      const key = await keys.getKey({ path, purpose, algorithm }, { rootEpoch, appEpoch, withEpochs });
      return giveKey('GuestAgent.GetKey', path, { ...key, signatureChain: [...key.signatureChain] });
    },

    getQuote: (request, context) => quoter.getQuote(statementOf(request), evidenceOptions(context)),

    getAttestation: async ({ userData, nonce, publicKey }, context) => ({
      document: await getNsmDocument(evidence, { userData, nonce, publicKey }, evidenceOptions(context)),
    }),

    attest: async (request, context) => ({
      attestation: await quoter.attest(statementOf(request), evidenceOptions(context)),
    }),

    info: async () => infoMessage(await getInfo()),

    gpuInfo: async () => ({ attestation: Buffer.from((await gpus.bootRecord())?.evidence ?? []).toString('utf8') }),

    async emitEvent({ event, payload }) {
      await log.emit(event, payload);
      return {};
    },

    sign({ algorithm, data }) {
      const { signature, signatureChain, publicKey } = signer.sign(algorithm, data);
      return { signature, signatureChain: [...signatureChain], publicKey };
    },

    verify: (request) => ({ valid: verifySignature(request) }),

    version: () => build,

    openSealedEnv: async ({ sealedEnv }) => ({
      env: [...(await openSealedEnv(sealedEnv, sealing))].map(([key, value]) => ({ key, value })),
    }),

    async getToken({ audience }, context) {
      const { token, spiffeId, expiresAt } = await identity.getToken([audience], evidenceOptions(context).requester);
      return { token, spiffeId, expiresAt: BigInt(expiresAt) };
    },

    getSvid: ({ withoutKey }, { signal }) => svidResponse(identity, withoutKey, signal),
  };
}

/**
 * The guest socket, in its older generation. Anybody who reaches it may call everything: access is controlled by the
 * mode of the socket file and by who has it mounted.
 * @param getQuoteEncoding of `GET /GetQuote` when a request names none
 */
export function guestAgentService(
  dependencies: GuestAgentDependencies,
  getQuoteEncoding: 'base64' | 'hex' = 'base64',
): Served {
  const { quoter, evidence, metrics } = dependencies;
  return together(
    serve(GuestAgent, guestAgent(dependencies)),
    urls(getQuoteUrl(quoter, getQuoteEncoding), getAttestationUrl(evidence), metricsUrl(metrics)),
  );
}

const ATTESTATION_PARAMETERS = ['user_data', 'nonce', 'public_key', 'encoding'];

/** `GET /GetAttestation` (spec/api.md section 1.2); `?encoding=hex` is the prpc handler's. */
function getAttestationUrl(evidence: EvidenceSource): PlainRoute {
  return {
    procedure: 'plain/GetAttestation',
    verb: 'GET',
    path: '/GetAttestation',
    parameters: ATTESTATION_PARAMETERS,
    declines: wantsHex,
    async handle({ query, call }) {
      checkParameters(query, ATTESTATION_PARAMETERS);
      checkEncoding(query);
      const bytes = (name: string): Uint8Array => queryBytes(query, name) ?? new Uint8Array();
      const given = { userData: bytes('user_data'), nonce: bytes('nonce'), publicKey: bytes('public_key') };
      return jsonResponse({
        document: base64Text(await getNsmDocument(evidence, given, evidenceOptions(call))),
      });
    },
  };
}
