import type { MessageInitShape } from '@bufbuild/protobuf';
import { type GpuTelemetrySchema, GuestApi } from '../../../gen/dstack/guestagent/v1/guest_api_pb.ts';
import { callOf } from '../../http/call.ts';
import type { Peer } from '../../http/caller/caller.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Containers } from '../containers.ts';
import type { GpuSample } from '../gpu-sampler.ts';
import type { InstanceInfo } from '../info.ts';
import type { Machine, SystemFigures } from '../machine.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { serve, type Served } from '../../http/served.ts';

export interface GuestApiDependencies extends Pick<Machine, 'readSystem' | 'readNetwork'> {
  /** Instance information without what `public_tcbinfo` hides: the host is just another unauthenticated client. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly sampleGpus: () => Promise<GpuSample>;
  readonly listContainers: Containers['list'];
  /** Returns at once. */
  readonly shutDown: () => void;
  /** vsock address of the host. */
  readonly hostCid: number;
  readonly build: BuildVersion;
}

/** What the host of the machine may ask and do (notes/guest-agent.md section 10). It can always take the power away. */
export function guestApiService(dependencies: GuestApiDependencies): Served {
  const { getInfo, readSystem, sampleGpus, readNetwork, listContainers, shutDown, hostCid, build } = dependencies;
  return serve(GuestApi, {
    info: async () => {
      const { app, appCert, tcbInfo } = await getInfo();
      const { appId, instanceId, deviceId } = app;
      return { version: build.version, appId, instanceId, appCert, tcbInfo, deviceId };
    },

    sysInfo: async () => systemMessage(await readSystem()),

    gpuInfo: async () => gpuMessage(await sampleGpus()),

    networkInfo: async () => {
      const { dnsServers, gateways, interfaces, wireguard } = await readNetwork();
      return {
        dnsServers: [...dnsServers],
        gateways: gateways.map((address) => ({ address })),
        interfaces: interfaces.map(({ name, addresses, ...counters }) => ({
          name,
          addresses: [...addresses],
          rxBytes: BigInt(counters.rxBytes),
          txBytes: BigInt(counters.txBytes),
          rxErrors: BigInt(counters.rxErrors),
          txErrors: BigInt(counters.txErrors),
        })),
        wgInfo: wireguard,
      };
    },

    listContainers: async () => ({
      containers: (await listContainers()).map(({ names, created, ...container }) => ({
        ...container,
        names: [...names],
        created: BigInt(created),
      })),
    }),

    shutdown: (_request, context) => {
      assertHost(callOf(context).caller.peer, hostCid);
      shutDown();
      return {};
    },
  });
}

/**
 * Every process of the machine reaches its vsock ports, from a container too. Where the listener is a socket file or a TCP
 * address, the operator chose who does.
 */
function assertHost(peer: Peer, hostCid: number): void {
  if (peer.kind === 'vsock' && peer.cid !== hostCid)
    throw new ServiceError('UNAUTHORIZED', 'only the host of this machine may shut it down');
}

function gpuMessage({ gpus, ageMs, ...state }: GpuSample): MessageInitShape<typeof GpuTelemetrySchema> {
  const big = (value: number | undefined): bigint | undefined => (value === undefined ? undefined : BigInt(value));
  return {
    ...state,
    sampleAgeMs: big(ageMs),
    gpus: gpus.map((gpu) => ({
      ...gpu,
      memoryTotalBytes: big(gpu.memoryTotalBytes),
      memoryUsedBytes: big(gpu.memoryUsedBytes),
      memoryFreeBytes: big(gpu.memoryFreeBytes),
      errors: [...gpu.errors],
    })),
  };
}

function systemMessage({ memory, swap, load, disks, ...system }: SystemFigures) {
  return {
    osName: system.osName,
    osVersion: system.osVersion,
    kernelVersion: system.kernelVersion,
    cpuModel: system.cpuModel,
    numCpus: system.cpus,
    totalMemory: BigInt(memory.total),
    availableMemory: BigInt(memory.available),
    usedMemory: BigInt(memory.used),
    freeMemory: BigInt(memory.free),
    totalSwap: BigInt(swap.total),
    usedSwap: BigInt(swap.used),
    freeSwap: BigInt(swap.free),
    uptime: BigInt(system.uptime),
    loadavgOne: load[0],
    loadavgFive: load[1],
    loadavgFifteen: load[2],
    disks: disks.map(({ name, mountPoint, total, free }) => ({
      name,
      mountPoint,
      totalSize: BigInt(total),
      freeSize: BigInt(free),
    })),
  };
}
