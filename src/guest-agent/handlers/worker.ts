import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import type { AppKeyAttester } from '../app-key-attestation.ts';
import type { InstanceInfo } from '../info.ts';
import { callOf } from '../../http/call.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import { infoMessage } from './instance.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { attestationUrl, type EvidencePages, getEvidence } from './attestation-url.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';

export interface WorkerDependencies extends EvidencePages {
  /** Instance information without what `public_tcbinfo` hides. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly attestAppKey: AppKeyAttester;
  readonly build: BuildVersion;
}

/**
 * The external listener. Everything here is meant for unauthenticated clients: it shows public facts and signs nothing
 * they chose.
 */
export function workerService(dependencies: WorkerDependencies): Served {
  const { getInfo, attestAppKey, build } = dependencies;
  return together(
    serve(Worker, {
      info: async () => infoMessage(await getInfo()),
      version: () => build,
      getAttestationForAppKey: ({ algorithm }) => attestAppKey(algorithm),
      getEvidence: (request, context) => getEvidence(dependencies, request, callOf(context)),
    }),
    urls(attestationUrl(dependencies), healthRoute()),
  );
}
