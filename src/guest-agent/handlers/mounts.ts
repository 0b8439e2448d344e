import type { DescService } from '@bufbuild/protobuf';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { GuestApi } from '../../../gen/dstack/guestagent/v1/guest_api_pb.ts';
import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { V0Support } from '../../../gen/dstack/options/v1/options_pb.ts';
import type { PrpcMount } from '../../http/handler-options.ts';
import { rulesOf } from '../../http/method.ts';

/**
 * Clients find out whether an agent has a generation by calling it: 404 with `Service not found` says that the
 * generation is there and the method is not (notes/guest-api-v1.md section 2). The paths without a version are older and
 * keep 400.
 */
const VERSIONED = { NOT_FOUND: 404 } as const;
/** A method that the machine has no hardware for is 501 in the newer generation (notes/guest-api-v1.md section 8). */
const V1 = { ...VERSIONED, UNSUPPORTED_PLATFORM: 501 } as const;

interface Machine {
  readonly hasTdx: boolean;
}

/** The socket of applications, `dstack.sock` (notes/guest-api-v1.md section 1). */
export function guestMounts(machine: Machine): readonly PrpcMount[] {
  return [
    { mount: '/', trimPrefix: null, service: GuestAgent },
    { mount: '/v0', trimPrefix: null, ...v0Of(GuestAgent, machine) },
    { mount: '/v1', trimPrefix: null, service: DstackGuest, statuses: V1 },
  ];
}

/** The oldest socket, `tappd.sock`. */
export const TAPPD_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'Tappd.', service: Tappd }];

/** The external listener of the agent. */
export function workerMounts(machine: Machine): readonly PrpcMount[] {
  return [
    { mount: '/prpc', trimPrefix: 'Worker.', service: Worker },
    { mount: '/prpc/v0', trimPrefix: 'Worker.', ...v0Of(Worker, machine) },
    { mount: '/prpc/v1', trimPrefix: 'Worker.', service: WorkerV1, statuses: V1 },
  ];
}

/** The listener for the host of the machine. */
export const GUEST_API_MOUNTS: readonly PrpcMount[] = [{ mount: '/api', trimPrefix: null, service: GuestApi }];

function v0Of(service: DescService, { hasTdx }: Machine): Omit<PrpcMount, 'mount' | 'trimPrefix'> {
  const absent: string[] = [];
  const removed: Record<string, string> = {};
  for (const method of service.methods) {
    const { v0, v0Error } = rulesOf(method);
    if (v0 === V0Support.UNSPECIFIED) absent.push(method.name);
    else if (v0 === V0Support.REMOVED || (v0 === V0Support.TDX_ONLY && !hasTdx)) removed[method.name] = v0Error;
  }
  return { service, statuses: VERSIONED, absent, removed };
}
