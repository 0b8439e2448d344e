import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import type { AppKeyAttester } from '../app-key-attestation.ts';
import type { InstanceInfo } from '../info.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import { infoMessage } from './instance.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { attestationUrl, type EvidencePages, getEvidence } from './attestation-url.ts';
import { anonymous, type Served } from '../../http/rpcs.ts';
import { type AgentRows, type InScope, type OnV0, serveRows } from './rows.ts';

export interface WorkerDependencies extends EvidencePages {
  /** Instance information without what `public_tcbinfo` hides. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly attestAppKey: AppKeyAttester;
  readonly build: BuildVersion;
}

/** Served at `/prpc`, and at `/prpc/v0` as each row says. */
export const WORKER_ROWS: AgentRows<typeof Worker, WorkerDependencies, InScope & OnV0> = {
  info: {
    scope: 'guest:info',
    v0: 'served',
    rpc: ({ getInfo }) => anonymous(async () => infoMessage(await getInfo())),
  },

  version: {
    scope: 'guest:version',
    v0: 'served',
    rpc: ({ build }) => anonymous(() => build),
  },

  getAttestationForAppKey: {
    scope: 'guest:attest-app-key',
    v0: { tdxOnly: 'GetAttestationForAppKey is available on Intel TDX only' },
    rpc: ({ attestAppKey }) => anonymous(({ algorithm }) => attestAppKey(algorithm)),
  },

  getEvidence: {
    scope: 'guest:attest-app-key',
    v0: 'absent',
    rpc: (pages) => anonymous((request, call) => getEvidence(pages, request, call)),
  },
};

/**
 * The external listener. Everything here is meant for unauthenticated clients: it shows public facts and signs nothing
 * they chose.
 */
export function workerService(dependencies: WorkerDependencies): Served {
  return serveRows(Worker, WORKER_ROWS, dependencies, [attestationUrl(dependencies), healthRoute()]);
}
