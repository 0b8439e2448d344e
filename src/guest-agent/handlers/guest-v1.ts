import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.js';
import type { DomainKey } from '../domain-key.js';
import type { EpochDomainKeys } from '../epoch-keys.js';
import { attestMachine } from '../attest-machine.js';
import { attestGpu } from '../gpu-evidence.js';
import { infoMessageV1 } from './instance.js';
import { inTurn } from './in-turn.js';
import type { GuestAgentDependencies } from './guest-agent.js';
import { evidenceOptions } from '../../http/evidence-options.js';
import { anonymous, rpcs, type Served } from '../../http/rpcs.js';
import { wantedCertificate } from './wanted-certificate.js';

export interface GuestV1Dependencies extends Pick<
  GuestAgentDependencies,
  'tlsKeys' | 'quoter' | 'getInfo' | 'gpus' | 'build' | 'turns'
> {
  readonly domainKeys: EpochDomainKeys;
}

/** The guest socket, in its newer generation (spec/guest-api-v1.md). It is as open as the older one. */
export function guestV1Service({
  domainKeys,
  gpus,
  tlsKeys,
  quoter,
  getInfo,
  build,
  turns,
}: GuestV1Dependencies): Served {
  return rpcs(
    DstackGuest,
    {
      issueCert: anonymous(
        inTurn(turns, 'large', (request, call) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(call))),
      ),

      getKey: anonymous(
        inTurn(turns, 'small', ({ domain, algorithm, rootEpoch = null, appEpoch = null }) => {
          const key = domainKeys.getKey({ domain, algorithm, rootEpoch, appEpoch });
          return key instanceof Promise ? key.then(keyResponse) : keyResponse(key);
        }),
        { mainFields: ['domain'], prpcAliases: ['getKey'] },
      ),

      attest: anonymous(
        async (request, call) => {
          const made = await attestMachine({ quoter, gpus }, request, evidenceOptions(call));
          return {
            ...made,
            boottimeGpuEvidence: [...made.boottimeGpuEvidence],
            gpuEvidence: [...made.gpuEvidence],
          };
        },
        { mainFields: ['report_data', 'gpu_challenge'] },
      ),

      attestGpu: anonymous(async ({ nonce }, call) => ({
        bundles: [...(await attestGpu(gpus, nonce, evidenceOptions(call)))],
      })),

      info: anonymous(async () => infoMessageV1(await getInfo())),

      version: anonymous(() => build),
    },
    [],
  );
}

function keyResponse(key: DomainKey): Omit<DomainKey, 'signatureChain'> & { signatureChain: Uint8Array[] } {
  return { ...key, signatureChain: [...key.signatureChain] };
}
