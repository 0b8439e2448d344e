import { describe, expect, expectTypeOf, it } from 'vitest';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { GUEST_AGENT_ROWS } from '../../../src/guest-agent/handlers/guest-agent.ts';
import { GUEST_V1_ROWS } from '../../../src/guest-agent/handlers/guest-v1.ts';
import { guestMounts, workerMounts } from '../../../src/guest-agent/handlers/mounts.ts';
import { type InGroup, statedByMethod } from '../../../src/guest-agent/handlers/rows.ts';
import { SOCKET_GROUPS } from '../../../src/guest-agent/handlers/socket-groups.ts';
import type { WORKER_ROWS } from '../../../src/guest-agent/handlers/worker.ts';
import type { WORKER_V1_ROWS } from '../../../src/guest-agent/handlers/worker-v1.ts';
import { RELEASED_PROTOS } from '../../support/released-protos.ts';

type Needed<Row> = { [Key in keyof Row]-?: object extends Pick<Row, Key> ? never : Key }[keyof Row];

describe('a row of the agent', () => {
  it('does not compile without its socket group, its scope, or what /v0 does with it', () => {
    expectTypeOf<Needed<typeof GUEST_AGENT_ROWS.version>>().toEqualTypeOf<'group' | 'v0' | 'rpc'>();
    expectTypeOf<Needed<typeof GUEST_V1_ROWS.version>>().toEqualTypeOf<'group' | 'rpc'>();
    expectTypeOf<Needed<typeof WORKER_ROWS.version>>().toEqualTypeOf<'scope' | 'v0' | 'rpc'>();
    expectTypeOf<Needed<typeof WORKER_V1_ROWS.version>>().toEqualTypeOf<'scope' | 'rpc'>();
  });

  it('has the group of its namesake in the other API version, since a socket cannot tell them apart', () => {
    const v1 = { ...GUEST_V1_ROWS, getKey: { group: 'evidence' } } as const;
    expect(() => statedByMethod<'group', InGroup>('group', [GuestAgent, GUEST_AGENT_ROWS], [DstackGuest, v1])).toThrow(
      'the rows of GetKey must have the same group',
    );
  });
});

it('the released methods stay in their groups of limited sockets', () => {
  const released = [...RELEASED_PROTOS].flatMap((type) => (type.kind === 'service' ? type.methods : []));
  const isPinned = (method: string): boolean => method === 'metrics' || released.some(({ name }) => name === method);
  expect(Object.fromEntries([...SOCKET_GROUPS].map(([group, methods]) => [group, methods.filter(isPinned)]))).toEqual({
    'insecure-evidence': ['Info', 'Version', 'Attest', 'AttestGpu', 'GetAttestation', 'GetQuote', 'GpuInfo'],
    challenge: ['Info', 'Version', 'Attest'],
    certificates: ['Info', 'Version', 'GetTlsKey', 'IssueCert'],
    identity: ['Info', 'Version', 'GetSvid', 'FetchX509SVID', 'FetchX509Bundles', 'FetchJWTBundles', 'ValidateJWTSVID'],
    keys: ['Info', 'Version', 'GetKey', 'OpenSealedEnv'],
    metrics: ['metrics'],
    signatures: ['Info', 'Version', 'Sign', 'Verify'],
    tokens: ['Info', 'Version', 'GetToken', 'FetchJWTSVID', 'FetchJWTBundles', 'ValidateJWTSVID'],
  });
});

// Never add to these lists: a new method has `v0: 'absent'`.
it.each([
  ['/v0', true, 'Attest GetKey GetQuote GetTlsKey Info Sign Verify Version'],
  ['/v0', false, 'Attest GetKey GetTlsKey Info Sign Verify Version'],
  ['/prpc/v0', true, 'GetAttestationForAppKey Info Version'],
  ['/prpc/v0', false, 'Info Version'],
])('%s is frozen (TDX: %s)', (path, hasTdx, methods) => {
  const served = [...guestMounts({ hasTdx }), ...workerMounts({ hasTdx })]
    .filter(({ mount }) => mount === path)
    .flatMap(({ service, absent = [], removed = {} }) =>
      service.methods.map(({ name }) => name).filter((name) => !absent.includes(name) && !(name in removed)),
    );
  expect(served.toSorted().join(' ')).toBe(methods);
});
