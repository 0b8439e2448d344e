import type { Scope } from '../../http/caller/scope.js';
import { hex } from '../../lib/encoding/hex.js';
import type { SystemFigures } from '../machine.js';
import type { PublicStatus } from '../public-status.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { jsonResponse } from '../../http/rest/json-response.js';

/** `GET /status.json`: all that the agent's page shows, as far as the scopes of the request go. */
export function agentStatusUrl(getStatus: () => Promise<PublicStatus>): PlainRoute {
  return {
    procedure: 'plain/agent-status',
    verb: 'GET',
    path: '/status.json',
    async handle({ scopes }) {
      const { info, ...status } = await getStatus();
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
        shows_measurements: status.showsMeasurements,
        platform: status.platform,
        development: status.development,
        event_log: status.eventLog,
        certificate_end: status.certificateEnd,
        unhealthy: status.health.unhealthy,
        containers: (may('guest:containers') ? status.containers : []).map((container) => ({
          name: container.names[0]?.replace(/^\//, '') ?? container.id,
          state: container.state,
          status: container.status,
        })),
        shows_logs: status.showsLogs && may('guest:logs'),
        system: status.system === null || !may('guest:metrics') ? null : systemJson(status.system),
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
