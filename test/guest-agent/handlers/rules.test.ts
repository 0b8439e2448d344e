import { expect, it } from 'vitest';
import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { guestMounts, workerMounts } from '../../../src/guest-agent/handlers/mounts.ts';
import { ruleByName } from '../../../src/guest-agent/handlers/rule-by-name.ts';
import { SOCKET_GROUPS } from '../../../src/guest-agent/handlers/socket-groups.ts';
import { SCOPES } from '../../../src/http/caller/scope.ts';
import { RELEASED_PROTOS } from '../../support/released-protos.ts';

it('each method of the public listener has a scope that exists', () => {
  for (const [name, scope] of ruleByName('scope', Worker, WorkerV1)) expect(SCOPES, name).toContain(scope);
});

it('a method has the group of its namesake in another service, since a socket cannot tell them apart', () => {
  expect(() => ruleByName('group', GuestAgent, KMS)).toThrow('GetKey must have the same group');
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

// Never add to these lists: a new method leaves `v0` unset.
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
