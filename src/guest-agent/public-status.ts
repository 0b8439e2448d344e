import { PLATFORM_NAMES } from '../attestation/tee-variant.js';
import { certificateEnd } from '../lib/x509/certificate-end.js';
import type { AppCompose } from './app-compose.js';
import type { GetAttestationPage } from './attestation-page.js';
import type { ContainerSummary } from './containers.js';
import type { Health } from './health.js';
import type { InstanceInfo } from './info.js';
import type { SystemFigures } from './machine.js';

/** The data that the agent's page shows to everybody. */
export interface PublicStatus {
  /** Without what `public_tcbinfo` hides. */
  readonly info: InstanceInfo;
  /** False when the application keeps measurements and configuration private. */
  readonly showsMeasurements: boolean;
  /** Product name, such as `Intel TDX`. */
  readonly platform: string;
  readonly development: boolean;
  /** JSON text; "" when there is none or it is private. */
  readonly eventLog: string;
  /** Unix seconds; null until the application has a certificate. */
  readonly certificateEnd: number | null;
  readonly health: Health;
  /** None while the engine does not answer. */
  readonly containers: readonly ContainerSummary[];
  /** True when everybody may read what the containers write. */
  readonly showsLogs: boolean;
  /** null when the application keeps them private. */
  readonly system: SystemFigures | null;
}

export interface PublicStatusOptions {
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly getPage: GetAttestationPage;
  readonly getHealth: () => Health;
  readonly listContainers: () => Promise<readonly ContainerSummary[]>;
  readonly readSystem: () => Promise<SystemFigures>;
  readonly compose: Pick<AppCompose, 'publicTcbinfo' | 'publicLogs' | 'publicSysinfo'>;
}

/** @throws EvidenceSourceError when this machine can make no evidence */
export function createPublicStatus(options: PublicStatusOptions): () => Promise<PublicStatus> {
  const { publicTcbinfo, publicLogs, publicSysinfo } = options.compose;
  return async () => {
    // Recent evidence is enough, and costs strangers no share of the hardware.
    const [info, { platform, development, eventLog }, containers, system] = await Promise.all([
      options.getInfo(),
      options.getPage(null, ''),
      options.listContainers().catch(() => []),
      publicSysinfo ? options.readSystem() : null,
    ]);
    return {
      info,
      showsMeasurements: publicTcbinfo,
      platform: PLATFORM_NAMES[platform],
      development,
      eventLog,
      certificateEnd: info.appCert === '' ? null : certificateEnd(info.appCert),
      health: options.getHealth(),
      containers,
      showsLogs: publicLogs,
      system,
    };
  };
}
