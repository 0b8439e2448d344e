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
import type { CallScheduler } from '../../lib/async/call-scheduler.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { scheduled } from './scheduled.ts';
import { infoMessage } from './instance.ts';
import { assertNamed, EPOCH_NUMBERS, TAKES_PATH } from './key-name.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { getQuoteUrl } from './get-quote-url.ts';
import { metricsUrl, type MetricsText } from '../../http/rest/metrics-url.ts';
import { anonymous, type Served } from '../../http/rpcs.ts';
import { type AgentRows, type InGroup, keyResponse, type OnV0, serveRows } from './rows.ts';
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
  /** Shared by the process: calls that make keys, sign or issue certificates take turns. */
  readonly turns: CallScheduler;
}

/** Served at `/`, and at `/v0` as each row says. */
export const GUEST_AGENT_ROWS: AgentRows<typeof GuestAgent, GuestAgentDependencies, InGroup & OnV0> = {
  getTlsKey: {
    group: 'certificates',
    v0: 'served',
    rpc: ({ tlsKeys, turns }) =>
      anonymous(
        scheduled(turns, 'large', (request, call) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(call))),
        { strict: true },
      ),
  },

  getKey: {
    group: 'keys',
    v0: 'served',
    rpc: ({ keys, giveKey, turns }) =>
      anonymous(
        scheduled(turns, 'small', ({ path, purpose, algorithm, rootEpoch, appEpoch, withEpochs }, call) => {
          assertNamed('path', path, call);
          const derived = keys.getKey({ path, purpose, algorithm }, { rootEpoch, appEpoch, withEpochs });
          const key = giveKey('GuestAgent.GetKey', path, derived);
          return key instanceof Promise ? key.then(keyResponse) : keyResponse(key);
        }),
        { ...TAKES_PATH, prpcAliases: ['getKey'], prpcNumbers: EPOCH_NUMBERS.GuestAgent },
      ),
  },

  getQuote: {
    group: 'evidence',
    v0: { tdxOnly: 'GetQuote is available on Intel TDX only; use Attest' },
    rpc: ({ quoter }) =>
      anonymous((request, call) => quoter.getQuote(statementOf(request), evidenceOptions(call)), {
        mainFields: ['report_data', 'challenge'],
      }),
  },

  getAttestation: {
    group: 'evidence',
    v0: 'absent',
    rpc: ({ evidence }) =>
      anonymous(
        async ({ userData, nonce, publicKey }, call) => ({
          document: await getNsmDocument(evidence, { userData, nonce, publicKey }, evidenceOptions(call)),
        }),
        { mainFields: ['user_data', 'nonce', 'public_key'] },
      ),
  },

  attest: {
    group: 'evidence',
    v0: 'served',
    rpc: ({ quoter }) =>
      anonymous(
        async (request, call) => ({
          attestation: await quoter.attest(statementOf(request), evidenceOptions(call)),
        }),
        { mainFields: ['report_data', 'challenge'] },
      ),
  },

  info: {
    group: 'all',
    v0: 'served',
    rpc: ({ getInfo }) => anonymous(async () => infoMessage(await getInfo())),
  },

  gpuInfo: {
    group: 'evidence',
    v0: 'absent',
    rpc: ({ gpus }) =>
      anonymous(async () => ({ attestation: Buffer.from((await gpus.bootRecord())?.evidence ?? []).toString('utf8') })),
  },

  emitEvent: {
    // It cannot be undone.
    group: 'none',
    v0: {
      removed:
        'EmitEvent was removed in dstack 0.6.0; runtime RTMR3 events are system-owned and cannot be extended by apps',
    },
    rpc: ({ log }) =>
      anonymous(
        async ({ event, payload }) => {
          await log.emit(event, payload);
          return {};
        },
        { mainFields: ['payload'] },
      ),
  },

  sign: {
    group: 'signatures',
    v0: 'served',
    rpc: ({ signer, turns }) =>
      anonymous(
        scheduled(turns, 'small', ({ algorithm, data }) => {
          const { signature, signatureChain, publicKey } = signer.sign(algorithm, data);
          return { signature, signatureChain: [...signatureChain], publicKey };
        }),
        { strict: true },
      ),
  },

  verify: {
    group: 'signatures',
    v0: 'served',
    rpc: ({ turns }) => anonymous(scheduled(turns, 'small', (request) => ({ valid: verifySignature(request) }))),
  },

  version: {
    group: 'all',
    v0: 'served',
    rpc: ({ build }) => anonymous(() => build),
  },

  openSealedEnv: {
    group: 'keys',
    v0: 'absent',
    rpc: ({ sealing, turns }) =>
      anonymous(
        scheduled(turns, 'large', async ({ sealedEnv }) => ({
          env: [...(await openSealedEnv(sealedEnv, sealing))].map(([key, value]) => ({ key, value })),
        })),
        { strict: true },
      ),
  },

  getToken: {
    group: 'tokens',
    v0: 'absent',
    rpc: ({ identity }) =>
      anonymous(
        async ({ audience }, call) => {
          const { token, spiffeId, expiresAt } = await identity.getToken([audience], evidenceOptions(call).requester);
          return { token, spiffeId, expiresAt: BigInt(expiresAt) };
        },
        { strict: true },
      ),
  },

  getSvid: {
    group: 'identity',
    v0: 'absent',
    rpc: ({ identity }) =>
      anonymous(({ withoutKey }, call) => svidResponse(identity, withoutKey, call.signal), { strict: true }),
  },
};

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
  return serveRows(GuestAgent, GUEST_AGENT_ROWS, dependencies, [
    getQuoteUrl(quoter, getQuoteEncoding),
    getAttestationUrl(evidence),
    metricsUrl(metrics),
  ]);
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
