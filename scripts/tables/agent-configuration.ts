// Which table of the page has each setting of the guest agent, and the groups of methods that a socket can have.
import type { ListenerConfig } from '../../src/daemon/config/listener-config.ts';
import { agentSchema, parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { SOCKET_GROUPS } from '../../src/guest-agent/handlers/socket-groups.ts';
import { code, codes, type Page, table } from './page.ts';
import { settingsParts } from './settings.ts';
import { AMD_KDS, CALLERS_PER_PEER, PCCS } from './shared-defaults.ts';

function placeOf(name: string, listener: ListenerConfig | null): Record<string, string> {
  if (listener === null) throw new Error(`${name} is off by default`);
  const { address, port } = listener;
  const text =
    address.kind === 'tcp'
      ? address.host
      : address.kind === 'unix'
        ? `unix:${address.path}`
        : `vsock:0x${address.cid.toString(16)}`;
  return { [`${name}.address`]: code(text), ...(port !== null && { [`${name}.port`]: code(String(port)) }) };
}

const REMARKS: Readonly<Record<string, string>> = {
  challenge: " with the field `challenge` only, as the SDKs' `answerChallenge` calls it. It refuses `gpu_challenge`.",
  certificates: ': new keys, certified as this application',
  identity: ': the certificate for [mutual TLS](docs/guides/mutual-tls.md)',
  metrics: ": only the agent's own [`/metrics`](docs/guides/monitoring.md), without `Info` and `Version`",
};

const groups = table(
  ['group', 'methods, besides `Info` and `Version`'],
  [...SOCKET_GROUPS].map(([group, methods]) => [
    code(group),
    codes(methods.filter((name) => name !== 'Info' && name !== 'Version')) + (REMARKS[group] ?? ''),
  ]),
);

const { internal, internalV0, external, guestApi } = parseAgentConfig({}, 'no file');

const settings = settingsParts(agentSchema, {
  tables: {
    core: { under: 'default', keys: ['ident', 'log_level', 'keep_alive', 'core'] },
    provisioning: { under: 'default.core', keys: ['provisioning'] },
    verification: {
      under: 'default.core',
      keys: [
        'accepted_tcb_statuses',
        'accepted_advisory_ids',
        'pccs_url',
        'amd_kds_url',
        'certificate_hosts',
        'collateral_file',
        'collateral_cache_dir',
        'collateral_max_age',
        'collateral_refresh',
        'root_ca',
        'insecure_allow_external_trust_anchors',
      ],
    },
    simulator: { under: 'default.core', keys: ['simulator'] },
    listeners: { keys: ['internal', 'internal-v0', 'external', 'guest-api'] },
    sockets: { keys: ['sockets'] },
    identity: { keys: ['identity'] },
  },
  defaults: {
    'default.core.pccs_url': `from the host, else ${PCCS}`,
    'default.core.amd_kds_url': `from the host, else ${AMD_KDS}`,
    'default.core.evidence_queue.max_callers_per_peer': CALLERS_PER_PEER,
    ...placeOf('internal', internal),
    ...placeOf('internal-v0', internalV0),
    ...placeOf('external', external),
    ...placeOf('guest-api', guestApi),
  },
});

export const page: Page = { path: 'docs/reference/agent-configuration.md', parts: { ...settings, groups } };
