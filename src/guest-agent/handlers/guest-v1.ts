import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import type { EpochDomainKeys } from '../epoch-keys.ts';
import { attestMachine } from '../attest-machine.ts';
import { attestGpu } from '../gpu-evidence.ts';
import { infoMessageV1 } from './instance.ts';
import { assertNamed } from './key-name.ts';
import type { GuestAgentDependencies } from './guest-agent.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { serve, type Served } from '../../http/served.ts';
import { wantedCertificate } from './wanted-certificate.ts';

export interface GuestV1Dependencies extends Pick<
  GuestAgentDependencies,
  'giveKey' | 'tlsKeys' | 'quoter' | 'getInfo' | 'gpus' | 'build'
> {
  readonly domainKeys: EpochDomainKeys;
}

/** The guest socket, in its newer generation (notes/guest-api-v1.md). It is as open as the older one. */
export function guestV1Service({
  tlsKeys,
  domainKeys,
  giveKey,
  quoter,
  gpus,
  getInfo,
  build,
}: GuestV1Dependencies): Served {
  return serve(DstackGuest, {
    issueCert: (request, context) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(context)),

    async getKey({ domain, algorithm, rootEpoch = null, appEpoch = null }, context) {
      assertNamed('domain', domain, context);
      const key = await domainKeys.getKey({ domain, algorithm, rootEpoch, appEpoch });
      return giveKey('DstackGuest.GetKey', domain, { ...key, signatureChain: [...key.signatureChain] });
    },

    attest: (request, context) => attestMachine({ quoter, gpus }, request, evidenceOptions(context)),

    attestGpu: async ({ nonce }, context) => ({
      bundles: [...(await attestGpu(gpus, nonce, evidenceOptions(context)))],
    }),

    info: async () => infoMessageV1(await getInfo()),

    version: () => build,
  });
}
