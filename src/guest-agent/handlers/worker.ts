import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.js';
import type { AppKeyAttester } from '../app-key-attestation.js';
import type { GetAttestationPage } from '../attestation-page.js';
import type { GetGpuPage } from '../gpu-page.js';
import type { InstanceInfo } from '../info.js';
import { healthRoute } from '../../http/rest/health-route.js';
import { infoMessage } from './instance.js';
import type { BuildVersion } from '../../lib/files/build-version.js';
import { attestationUrl } from './attestation-url.js';
import { anonymous, rpcs, type Served } from '../../http/rpcs.js';

export interface WorkerDependencies {
  /** Instance information without what `public_tcbinfo` hides. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly attestAppKey: AppKeyAttester;
  readonly getPage: GetAttestationPage;
  readonly getGpuPage: GetGpuPage;
  readonly build: BuildVersion;
}

/**
 * The external listener. Everything here is meant for strangers: it shows public facts and signs nothing they chose.
 */
export function workerService({ getInfo, attestAppKey, getPage, getGpuPage, build }: WorkerDependencies): Served {
  return rpcs(
    Worker,
    {
      info: anonymous(async () => infoMessage(await getInfo())),
      version: anonymous(() => build),
      getAttestationForAppKey: anonymous(({ algorithm }) => attestAppKey(algorithm)),
    },
    [attestationUrl(getPage, getGpuPage), healthRoute()],
  );
}
