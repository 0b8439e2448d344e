import { PLATFORM_NAMES } from '../../attestation/tee-variant.ts';
import type { Scope } from '../../http/caller/scope.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import type { AppCompose } from '../app-compose.ts';
import type { GetAttestationPage } from '../attestation-page.ts';
import type { ContainerSummary } from '../containers.ts';
import type { Health } from '../health.ts';
import type { InstanceInfo } from '../info.ts';
import type { SystemFigures } from '../machine.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { jsonResponse } from '../../http/rest/json-response.ts';

export interface AgentStatusOptions {
  /** Without what `public_tcbinfo` hides. */
  readonly getInfo: () => Promise<InstanceInfo>;
  readonly getPage: GetAttestationPage;
  readonly getHealth: () => Health;
  readonly getConcerns: () => readonly string[];
  readonly listContainers: () => Promise<readonly ContainerSummary[]>;
  readonly readSystem: () => Promise<SystemFigures>;
  readonly compose: Pick<AppCompose, 'publicTcbinfo' | 'publicLogs' | 'publicSysinfo' | 'healthCheck'>;
}

/** `GET /status.json`: all that the agent's page shows, as far as the compose file and the scopes of the request go. */
export function agentStatusUrl(options: AgentStatusOptions): PlainRoute {
  const { publicTcbinfo, publicLogs, publicSysinfo, healthCheck } = options.compose;
  return {
    procedure: 'plain/agent-status',
    verb: 'GET',
    path: '/status.json',
    async handle({ scopes }) {
      // Recent evidence is enough, and costs strangers no share of the hardware.
      const [info, page, containers, system] = await Promise.all([
        options.getInfo(),
        options.getPage(null, ''),
        options.listContainers().catch(() => null),
        publicSysinfo ? options.readSystem() : null,
      ]);
      const { app } = info;
      const may = (scope: Scope): boolean => scopes === null || scopes.has(scope);
      return jsonResponse({
        app_name: info.appName,
        app_id: hex(app.appId),
        instance_id: hex(app.instanceId),
        compose_hash: hex(info.composeHash),
        os_image_hash: hex(app.osImageHash),
        device_id: hex(app.deviceId),
        key_provider: info.keyProviderInfo,
        cloud: [info.cloudVendor, info.cloudProduct].filter((name) => name !== '').join(' '),
        app_compose: info.appCompose,
        shows_measurements: publicTcbinfo,
        platform: PLATFORM_NAMES[page.platform],
        development: page.development,
        events: page.runtimeEvents.map(({ event, payload }) => ({ name: event, payload: hex(payload) })),
        certificate_end: info.appCert === '' ? null : certificateEnd(info.appCert),
        health: healthCheck !== null && may('guest:health') ? options.getHealth() : null,
        concerns: may('guest:health') ? options.getConcerns() : [],
        containers:
          (may('guest:containers') ? containers : [])?.map((container) => ({
            name: container.names[0]?.replace(/^\//, '') ?? container.id,
            state: container.state,
            status: container.status,
          })) ?? null,
        shows_logs: publicLogs && may('guest:logs'),
        system: system === null || !may('guest:metrics') ? null : systemJson(system),
      });
    },
  };
}

function systemJson({ memory, swap, load, disks, ...system }: SystemFigures): Readonly<Record<string, unknown>> {
  return {
    os: `${system.osName} ${system.osVersion}`.trim(),
    kernel: system.kernelVersion,
    cpu_model: system.cpuModel,
    cpus: system.cpus,
    memory: { used: memory.used, total: memory.total },
    swap: { used: swap.used, total: swap.total },
    load: load.map((hundredths) => hundredths / 100),
    uptime: system.uptime,
    disks: disks.map(({ mountPoint, total, free }) => ({ mount_point: mountPoint, used: total - free, total })),
  };
}
