import { Worker } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import type { Health } from '../health.ts';
import { infoMessageV1 } from './instance.ts';
import { anonymous, type Served } from '../../http/rpcs.ts';
import { type AgentRows, type InScope, serveRows } from './rows.ts';
import type { WorkerDependencies } from './worker.ts';

export interface WorkerV1Dependencies extends Pick<WorkerDependencies, 'getInfo' | 'build'> {
  readonly getHealth: () => Health;
  /** Codes of what ends soon, or has ended. */
  readonly getConcerns: () => readonly string[];
}

/** Served at `/prpc/v1`. */
export const WORKER_V1_ROWS: AgentRows<typeof Worker, WorkerV1Dependencies, InScope> = {
  info: {
    scope: 'guest:info',
    rpc: ({ getInfo }) => anonymous(async () => infoMessageV1(await getInfo())),
  },

  version: {
    scope: 'guest:version',
    rpc: ({ build }) => anonymous(() => build),
  },

  health: {
    scope: 'guest:health',
    rpc: ({ getHealth, getConcerns }) =>
      anonymous(() => {
        const { unhealthy, ...health } = getHealth();
        return { ...health, unhealthy: [...unhealthy], concerns: [...getConcerns()] };
      }),
  },
};

/** The external listener, in its newer generation (notes/guest-api-v1.md). */
export function workerV1Service(dependencies: WorkerV1Dependencies): Served {
  return serveRows(Worker, WORKER_V1_ROWS, dependencies, []);
}
