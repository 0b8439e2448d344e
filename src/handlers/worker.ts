import { Worker } from '../../gen/dstack/guestagent/v1/worker_pb.js';
import type { AppKeyAttester } from '../guest-agent/app-key-attestation.js';
import type { GetAttestationPage } from '../guest-agent/attestation-page.js';
import type { GetGpuPage } from '../guest-agent/gpu-page.js';
import type { InstanceInfo } from '../guest-agent/info.js';
import { healthRoute } from '../http/health-route.js';
import { infoMessage } from './instance.js';
import type { BuildVersion } from '../files/build-version.js';
import { attestationUrl } from './plain/attestation-url.js';
import { anonymous, rpcs, type Served } from './rpcs.js';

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
