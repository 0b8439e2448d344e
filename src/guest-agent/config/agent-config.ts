import { join } from 'node:path';
import { z } from 'zod';
import { packageFolder } from '../../lib/files/build-version.js';
import { certificateHosts } from '../../verifier/config/certificate-hosts.js';
import { collateralKeys, withCollateralCache } from '../../verifier/config/collateral-config.js';
import { evidenceQueueTable, quoteLimitsOf } from '../../daemon/config/evidence-queue-config.js';
import { externalAccessTable } from './external-access-config.js';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.js';
import { agentIdentityTable } from '../../daemon/config/identity-config.js';
import { type ListenerConfig, listenerSchema, parseBindAddress } from '../../daemon/config/listener-config.js';
import { parseConfig } from '../../lib/config/load-file.js';
import { readLogLevel } from '../../daemon/config/log-level.js';
import { parseProxyAddress, type ProxyAddress } from '../../lib/config/proxy-address.js';
import { amdKdsUrlOrBlank, replacesRoots, rootCaTable } from '../../verifier/config/root-ca-config.js';
import { simulatorOf, simulatorTable } from './simulator-config.js';
import { socketsList } from './sockets-config.js';
import { ignored } from '../../lib/config/unsupported.js';
import { camelCased, hexTextOrBlank, pathValue, textValue } from '../../lib/config/values.js';
import { profileKeys, profileOf } from '../../daemon/config/weakness.js';
import { checkPccsPins } from '../../verifier/config/pccs-url.js';

/** The checked configuration of the Guest Agent; paths are as written. A listener that is switched off is null. */
export type AgentConfig = ReturnType<typeof parseAgentConfig>;
export type AgentCore = ReturnType<typeof coreOf>;
export type ExternalListener = NonNullable<ReturnType<typeof externalOf>>;

const pccs = z.url({ protocol: /^https?$/ });

const proxyAddress = z.string().transform((text, context): ProxyAddress => {
  try {
    return parseProxyAddress(text);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    context.addIssue({ code: 'custom', message: error.message });
    return z.NEVER;
  }
});

/** `default.core.provisioning` of the agent. */
const provisioningTable = z.strictObject({
  /**
   * How an instance gets its keys when its compose file names a KMS. `file` reads `keys_file`, `kms` asks the KMS,
   * `auto` decides by who writes that file (src/guest-agent/provisioning/key-source.ts).
   */
  source: z.enum(['auto', 'file', 'kms']).default('auto'),
  /** Replaces `kms_urls` of the system configuration when not empty. */
  kms_urls: z
    .array(z.url({ protocol: /^https$/ }))
    .max(16)
    .default([]),
  /** Root CA SPKI the KMS must have; "" for the pin in the compose file. */
  key_provider_id: hexTextOrBlank().default(''),
  /** Application id sent to the KMS where no measurement contains it (Nitro Enclaves); "" for none. */
  app_id: hexTextOrBlank(20).default(''),
  /** False to keep the keys in memory only, true to write them to `keys_file`. */
  write_keys_file: z.boolean().default(false),
  /** Take keys from any KMS that the host names. */
  insecure_allow_unpinned_kms: z.boolean().default(false),
  /** Accept a KMS whose certificate carries no attestation. */
  insecure_allow_unattested_kms: z.boolean().default(false),
  /** Bind every connection to the KMS to evidence of both ends. */
  bind_session: z.boolean().default(false),
});

const coreSchema = z.strictObject({
  ...profileKeys,
  keys_file: pathValue.default('/dstack/.host-shared/.appkeys.json'),
  compose_file: pathValue.default('/dstack/.host-shared/app-compose.json'),
  sys_config_file: pathValue.default('/dstack/.host-shared/.sys-config.json'),
  /** Mount points whose space is shown. */
  data_disks: z.array(pathValue).default(['/']),
  docker_socket: pathValue.default('/var/run/docker.sock'),
  /** Source of evidence. `auto` looks for a device; the others require one kind. */
  platform: z
    .enum(['auto', 'tdx', 'gcp-tdx', 'sev-snp', 'nitro', 'nitro-tpm', 'development', 'fixture'])
    .default('auto'),
  simulator: simulatorTable.prefault({}),
  provisioning: provisioningTable.prefault({}),
  /** The way to KMS and collateral services; null for that of the environment, or the network. */
  proxy: proxyAddress.nullable().default(null),
  insecure_allow_external_trust_anchors: z.boolean().default(false),
  /** Trust anchors for the KMS's evidence. */
  root_ca: rootCaTable.prefault({}),
  certificate_hosts: certificateHosts,
  /** "" for the default. */
  amd_kds_url: amdKdsUrlOrBlank.default(''),
  /** PCCS base URLs, first to last; empty for the default. */
  pccs_url: z
    .union([z.array(pccs).max(8), pccs.transform((url) => [url])])
    .superRefine(checkPccsPins)
    .default([]),
  ...collateralKeys,
  evidence_queue: evidenceQueueTable.prefault({}),
  /** TCB statuses and advisories the KMS's platform may have. */
  accepted_tcb_statuses: z.array(z.string().min(1)).max(16).default(['UpToDate']),
  accepted_advisory_ids: z.array(z.string().min(1)).max(256).default([]),
  app_name: ignored,
  public_logs: ignored,
  public_sysinfo: ignored,
});

const schema = z.strictObject({
  default: z
    .strictObject({
      /** `Server` header. */
      ident: z
        .string()
        .regex(/^[\x20-\x7e]*$/)
        .default('dstack guest agent'),
      log_level: textValue(readLogLevel).default('info'),
      /** Seconds an idle connection is kept. */
      keep_alive: z.number().min(0).max(3600).default(10),
      core: coreSchema.prefault({}),
      workers: ignored,
      max_blocking: ignored,
      temp_dir: ignored,
      limits: ignored,
    })
    .prefault({}),
  internal: listenerSchema({
    /** How `GET /GetQuote` answers when a request names no encoding. */
    get_quote_encoding: z.enum(['base64', 'hex']).default('base64'),
  }).prefault({}),
  'internal-v0': listenerSchema({}).prefault({}),
  external: listenerSchema({
    /** `ra-tls`: besides HTTP, HTTPS with a certificate of the application CA that embeds the attestation. */
    tls: z.enum(['off', 'ra-tls']).optional(),
    /** Names in that certificate. */
    tls_alt_names: z.array(z.string().min(1)).max(64).default([]),
    /** Unauthenticated clients may have the GPUs attested. */
    gpu_evidence: z.boolean().default(true),
    /** Missing: as the host says, or open. */
    access: externalAccessTable.optional(),
    /** Part of connections, calls and bytes of requests that one address may hold. */
    peer_share: z.number().positive().max(1).default(0.25),
    ...proxyProtocolKeys,
  })
    .superRefine(checkProxyProtocol)
    .refine((raw) => !raw.proxy_protocol || (raw.address?.kind ?? 'tcp') === 'tcp', {
      path: ['proxy_protocol'],
      error: 'needs an IP address in external.address',
    })
    .prefault({}),
  /** The listener for the host. */
  'guest-api': listenerSchema({}).prefault({}),
  sockets: socketsList,
  identity: agentIdentityTable.prefault({}),
});

/** A contradiction between settings; null when there is none. */
function problemOf(core: z.infer<typeof coreSchema>): string | null {
  if (replacesRoots(core.root_ca) && !core.insecure_allow_external_trust_anchors)
    return 'default.core.root_ca: needs default.core.insecure_allow_external_trust_anchors = true';
  if (core.platform === 'fixture' && core.simulator.attestation_file === null)
    return 'default.core.simulator.attestation_file: needed by platform = "fixture"';
  if (core.platform === 'development' && (core.simulator.mock_attestation_seed ?? '') === '')
    return 'default.core.simulator.mock_attestation_seed: needed by platform = "development"';
  return null;
}

const checkedSchema = schema.superRefine((value, context) => {
  const problem = problemOf(value.default.core);
  if (problem !== null) context.addIssue({ code: 'custom', message: problem });
});

/**
 * Read before the file named on the command line, first to last; later files win key by key (notes/guest-agent.md section
 * 2).
 */
export const DEFAULT_CONFIG_FILES = [
  // Settings that a folder for OS images comes with; elsewhere there is no such file.
  join(packageFolder(), 'dstack-guest-agent.toml'),
  '/etc/dstack/dstack.toml',
  '/etc/dstack/dstack.json',
  'dstack.toml',
  'dstack.json',
] as const;

/**
 * Checks a configuration value that was read from `source`.
 * @throws ConfigError CONFIG_INVALID naming every offending key
 */
export function parseAgentConfig(value: unknown, source: string) {
  const parsed = parseConfig(checkedSchema, value, source);
  const { workers: _workers, max_blocking: _blocking, temp_dir: _temp, limits: _limits, ...settings } = parsed.default;
  return camelCased({
    ...settings,
    core: coreOf(settings.core),
    internal: listenerOf(parsed.internal, 'unix:/var/run/dstack.sock'),
    getQuoteEncoding: parsed.internal.get_quote_encoding,
    internalV0: listenerOf(parsed['internal-v0'], 'unix:/var/run/tappd.sock'),
    external: externalOf(parsed.external),
    guestApi: guestApiOf(parsed['guest-api']),
    sockets: parsed.sockets,
    identity: parsed.identity,
  });
}

function coreOf(raw: z.infer<typeof coreSchema>) {
  const {
    accept: _accept,
    root_ca: rootCa,
    pccs_url: pccsUrls,
    evidence_queue: evidenceQueue,
    app_name: _name,
    public_logs: _logs,
    public_sysinfo: _sysinfo,
    ...settings
  } = withCollateralCache(raw);
  return camelCased({
    ...settings,
    profile: profileOf(raw),
    simulator: simulatorOf(raw.simulator),
    provisioning: camelCased(raw.provisioning),
    rootCa: camelCased(rootCa),
    pccsUrls,
    evidenceQueue: quoteLimitsOf(evidenceQueue),
  });
}

type RawListener = z.infer<typeof schema>['guest-api'];

function listenerOf(raw: RawListener, address: string, port: number | null = null): ListenerConfig | null {
  if (!raw.enabled) return null;
  return { address: raw.address ?? parseBindAddress(address), port: raw.port ?? port, mode: raw.mode };
}

function externalOf(raw: z.infer<typeof schema>['external']) {
  const listener = listenerOf(raw, '0.0.0.0', 8090);
  if (listener === null) return null;
  const { enabled: _enabled, reuse: _reuse, ...settings } = withTrustedProxies(raw);
  return camelCased({
    ...settings,
    ...listener,
    // HTTPS is possible on IP addresses only.
    tls: raw.tls ?? (listener.address.kind === 'tcp' ? 'ra-tls' : 'off'),
    access: raw.access ?? null,
  });
}

/** At the default address it is not `required`: a machine that cannot listen there serves without. */
function guestApiOf(raw: RawListener) {
  const listener = listenerOf(raw, 'vsock:0xffffffff', 8000);
  const required = raw.address !== undefined || raw.port !== undefined;
  return listener === null ? null : ({ ...listener, required } as const);
}

/** For the test that compares its bounds with docs/reference/limits.md. */
export { schema as agentSchema };
