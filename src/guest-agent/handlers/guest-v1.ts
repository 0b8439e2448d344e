import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import type { EpochDomainKeys } from '../epoch-keys.ts';
import { attestMachine } from '../attest-machine.ts';
import { attestGpu } from '../gpu-evidence.ts';
import { infoMessageV1 } from './instance.ts';
import { assertNamed, EPOCH_NUMBERS } from './key-name.ts';
import { scheduled } from './scheduled.ts';
import type { GuestAgentDependencies } from './guest-agent.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { anonymous, type Served } from '../../http/rpcs.ts';
import { type AgentRows, type InGroup, keyResponse, serveRows } from './rows.ts';
import { wantedCertificate } from './wanted-certificate.ts';

export interface GuestV1Dependencies extends Pick<
  GuestAgentDependencies,
  'giveKey' | 'tlsKeys' | 'quoter' | 'getInfo' | 'gpus' | 'build' | 'turns'
> {
  readonly domainKeys: EpochDomainKeys;
}

/** Served at `/v1`. */
export const GUEST_V1_ROWS: AgentRows<typeof DstackGuest, GuestV1Dependencies, InGroup> = {
  issueCert: {
    group: 'certificates',
    rpc: ({ tlsKeys, turns }) =>
      anonymous(
        scheduled(turns, 'large', (request, call) => tlsKeys.fresh(wantedCertificate(request), evidenceOptions(call))),
        { strict: true },
      ),
  },

  getKey: {
    group: 'keys',
    rpc: ({ domainKeys, giveKey, turns }) =>
      anonymous(
        scheduled(turns, 'small', ({ domain, algorithm, rootEpoch = null, appEpoch = null }, call) => {
          assertNamed('domain', domain, call);
          const derived = domainKeys.getKey({ domain, algorithm, rootEpoch, appEpoch });
          const key = giveKey('DstackGuest.GetKey', domain, derived);
          return key instanceof Promise ? key.then(keyResponse) : keyResponse(key);
        }),
        { strict: true, nameFields: ['domain'], prpcAliases: ['getKey'], prpcNumbers: EPOCH_NUMBERS.DstackGuest },
      ),
  },

  attest: {
    group: 'evidence',
    rpc: ({ quoter, gpus }) =>
      anonymous((request, call) => attestMachine({ quoter, gpus }, request, evidenceOptions(call)), {
        mainFields: ['report_data', 'gpu_challenge', 'challenge'],
      }),
  },

  attestGpu: {
    group: 'evidence',
    rpc: ({ gpus }) =>
      anonymous(async ({ nonce }, call) => ({
        bundles: [...(await attestGpu(gpus, nonce, evidenceOptions(call)))],
      })),
  },

  info: {
    group: 'all',
    rpc: ({ getInfo }) => anonymous(async () => infoMessageV1(await getInfo())),
  },

  version: {
    group: 'all',
    rpc: ({ build }) => anonymous(() => build),
  },
};

/** The guest socket, in its newer generation (notes/guest-api-v1.md). It is as open as the older one. */
export function guestV1Service(dependencies: GuestV1Dependencies): Served {
  return serveRows(DstackGuest, GUEST_V1_ROWS, dependencies, []);
}
