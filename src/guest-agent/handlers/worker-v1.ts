import { Worker } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import type { Health } from '../health.ts';
import { infoMessageV1 } from './instance.ts';
import { serve, type Served } from '../../http/served.ts';
import type { WorkerDependencies } from './worker.ts';

export interface WorkerV1Dependencies extends Pick<WorkerDependencies, 'getInfo' | 'build'> {
  readonly getHealth: () => Health;
  /** Codes of what ends soon, or has ended. */
  readonly getConcerns: () => readonly string[];
}

/** The external listener, in its newer generation (notes/guest-api-v1.md). */
export function workerV1Service({ getInfo, getHealth, getConcerns, build }: WorkerV1Dependencies): Served {
  return serve(Worker, {
    info: async () => infoMessageV1(await getInfo()),

    version: () => build,

    health() {
      const { unhealthy, ...health } = getHealth();
      return { ...health, unhealthy: [...unhealthy], concerns: [...getConcerns()] };
    },
  });
}
