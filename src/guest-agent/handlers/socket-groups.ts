import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { GUEST_AGENT_ROWS } from './guest-agent.ts';
import { GUEST_V1_ROWS } from './guest-v1.ts';
import { type InGroup, statedByMethod } from './rows.ts';
import { WORKLOAD_API_GROUPS } from './workload-api.ts';

const GROUP_OF = statedByMethod<'group', InGroup>(
  'group',
  [GuestAgent, GUEST_AGENT_ROWS],
  [DstackGuest, GUEST_V1_ROWS],
);

function methodsIn(group: InGroup['group']): readonly string[] {
  const ofWorkloadApi = Object.entries(SpiffeWorkloadAPI.method)
    .filter(([key]) => WORKLOAD_API_GROUPS[key as keyof typeof WORKLOAD_API_GROUPS].includes(group))
    .map(([, { name }]) => name);
  return [...[...GROUP_OF.keys()].filter((name) => GROUP_OF.get(name) === group).toSorted(), ...ofWorkloadApi];
}

const COMMON = methodsIn('all');

/** The methods of each group that `[[sockets]]` can name. `metrics` is a plain URL, and `challenge` takes no report data. */
export const SOCKET_GROUPS: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    'insecure-evidence': [...COMMON, ...methodsIn('evidence')],
    challenge: [...COMMON, 'Attest'],
    certificates: [...COMMON, ...methodsIn('certificates')],
    identity: [...COMMON, ...methodsIn('identity')],
    keys: [...COMMON, ...methodsIn('keys')],
    metrics: ['metrics'],
    signatures: [...COMMON, ...methodsIn('signatures')],
    tokens: [...COMMON, ...methodsIn('tokens')],
  } satisfies Record<
    Exclude<InGroup['group'], 'all' | 'none' | 'evidence'> | 'insecure-evidence' | 'metrics' | 'challenge',
    readonly string[]
  >),
);

/** Every method of the guest API, in all its versions. */
export const GUEST_METHODS: readonly string[] = [
  ...new Set([...SOCKET_GROUPS.values()].flat()),
  ...methodsIn('none'),
].filter((name) => name !== 'metrics');
