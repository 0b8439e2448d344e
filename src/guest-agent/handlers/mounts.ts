import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.js';
import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.js';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import { GuestApi } from '../../../gen/dstack/guestagent/v1/guest_api_pb.js';
import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.js';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.js';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { hasTdx } from '../quote.js';
import type { PrpcMount } from '../../http/handler-options.js';

/**
 * Clients find out whether an agent has a generation by calling it: 404 with `Service not found` says that the
 * generation is there and the method is not (spec/guest-api-v1.md section 2). The paths without a version are older and
 * keep 400.
 */
const VERSIONED = { NOT_FOUND: 404 } as const;
/** A method that the machine has no hardware for is 501 in the newer generation (spec/guest-api-v1.md section 8). */
const V1 = { ...VERSIONED, UNSUPPORTED_PLATFORM: 501 } as const;

/**
 * `/v0` is what dstack 0.6.0 kept for older clients (spec/guest-api-v1.md section 12). Clients from before call the
 * methods without a version, and find all of them there.
 */
const V0 = {
  statuses: VERSIONED,
  absent: ['GpuInfo', 'GetAttestation', 'OpenSealedEnv'],
  removed: {
    EmitEvent:
      'EmitEvent was removed in dstack 0.6.0; runtime RTMR3 events are system-owned and cannot be extended by apps',
  },
} as const;

/** Methods of `/v0` that exist on Intel TDX only. */
const TDX_ONLY = {
  GetQuote: 'GetQuote is available on Intel TDX only; use Attest',
  GetAttestationForAppKey: 'GetAttestationForAppKey is available on Intel TDX only',
} as const;

/** The socket of applications, `dstack.sock` (spec/guest-api-v1.md section 1). */
export const GUEST_MOUNTS: readonly PrpcMount[] = [
  { mount: '/', trimPrefix: null, service: GuestAgent },
  { mount: '/v0', trimPrefix: null, service: GuestAgent, ...V0 },
  { mount: '/v1', trimPrefix: null, service: DstackGuest, statuses: V1 },
];

/** The oldest socket, `tappd.sock`. */
export const TAPPD_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'Tappd.', service: Tappd }];

/** The external listener of the agent. */
export const WORKER_MOUNTS: readonly PrpcMount[] = [
  { mount: '/prpc', trimPrefix: 'Worker.', service: Worker },
  { mount: '/prpc/v0', trimPrefix: 'Worker.', service: Worker, statuses: VERSIONED },
  { mount: '/prpc/v1', trimPrefix: null, service: WorkerV1, statuses: V1 },
];

/** `mounts` as a machine of this kind has them. */
export function mountsOn(machine: Pick<EvidenceSource, 'variant'>, mounts: readonly PrpcMount[]): readonly PrpcMount[] {
  if (hasTdx(machine)) return mounts;
  return mounts.map((mount) =>
    mount.mount.endsWith('/v0') ? { ...mount, removed: { ...mount.removed, ...TDX_ONLY } } : mount,
  );
}

/** The listener for the host of the machine. */
export const GUEST_API_MOUNTS: readonly PrpcMount[] = [{ mount: '/api', trimPrefix: null, service: GuestApi }];
