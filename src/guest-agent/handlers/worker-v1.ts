import { Worker } from '../../../gen/dstack/guest/v1/worker_pb.js';
import type { Health } from '../health.js';
import type { InstanceInfo } from '../info.js';
import { infoMessageV1 } from './instance.js';
import type { BuildVersion } from '../../lib/files/build-version.js';
import { anonymous, rpcs, type Served } from '../../http/rpcs.js';

export interface WorkerV1Dependencies {
  /** Instance information without what `public_tcbinfo` hides. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly getHealth: () => Health;
  readonly build: BuildVersion;
}

/** The external listener, in its newer generation (spec/guest-api-v1.md). */
export function workerV1Service({ getInfo, getHealth, build }: WorkerV1Dependencies): Served {
  return rpcs(
    Worker,
    {
      info: anonymous(async () => infoMessageV1(await getInfo())),
      version: anonymous(() => build),
      health: anonymous(() => {
        const { unhealthy, ...health } = getHealth();
        return { ...health, unhealthy: [...unhealthy] };
      }),
    },
    [],
  );
}
