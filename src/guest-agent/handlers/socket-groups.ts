import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Group } from '../../../gen/dstack/options/v1/options_pb.ts';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { ruleByName } from './rule-by-name.ts';
import { WORKLOAD_API_GROUPS } from './workload-api.ts';

const GROUP_OF = ruleByName('group', GuestAgent, DstackGuest);

function methodsIn(group: Group): readonly string[] {
  const ofWorkloadApi = Object.entries(SpiffeWorkloadAPI.method)
    .filter(([key]) => WORKLOAD_API_GROUPS[key as keyof typeof WORKLOAD_API_GROUPS].includes(group))
    .map(([, { name }]) => name);
  return [...[...GROUP_OF.keys()].filter((name) => GROUP_OF.get(name) === group).toSorted(), ...ofWorkloadApi];
}

const COMMON = methodsIn(Group.ALL);

/** The methods of each group that `[[sockets]]` can name. `metrics` is a plain URL, and `challenge` takes no report data. */
export const SOCKET_GROUPS: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    'insecure-evidence': [...COMMON, ...methodsIn(Group.EVIDENCE)],
    challenge: [...COMMON, 'Attest'],
    certificates: [...COMMON, ...methodsIn(Group.CERTIFICATES)],
    identity: [...COMMON, ...methodsIn(Group.IDENTITY)],
    keys: [...COMMON, ...methodsIn(Group.KEYS)],
    metrics: ['metrics'],
    signatures: [...COMMON, ...methodsIn(Group.SIGNATURES)],
    tokens: [...COMMON, ...methodsIn(Group.TOKENS)],
  }),
);

/** Every method of the guest API, in all its versions. */
export const GUEST_METHODS: readonly string[] = [
  ...new Set([...SOCKET_GROUPS.values()].flat()),
  ...methodsIn(Group.UNSPECIFIED),
].filter((name) => name !== 'metrics');
