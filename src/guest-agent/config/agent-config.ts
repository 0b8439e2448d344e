import { join } from 'node:path';
import { z } from 'zod';
import type { QuoteLimits } from '../../attester/quote-admission.js';
import { packageFolder } from '../../lib/files/build-version.js';
import { certificateHosts } from '../../verifier/config/certificate-hosts.js';
import {
  type CollateralCacheConfig,
  collateralCacheOf,
  collateralKeys,
} from '../../verifier/config/collateral-config.js';
import { evidenceQueueTable, quoteLimitsOf } from '../../daemon/config/evidence-queue-config.js';
import { type ExternalAccess, externalAccessTable } from './external-access-config.js';
import {
  checkProxyProtocol,
  type ProxyProtocolConfig,
  proxyProtocolKeys,
  proxyProtocolOf,
} from '../../daemon/config/proxy-protocol-config.js';
import { agentIdentityTable } from '../../daemon/config/identity-config.js';
import {
  type ListenerConfig,
  listenerSchema,
  type BindAddress,
  parseBindAddress,
} from '../../daemon/config/listener-config.js';
import { parseConfig } from '../../lib/config/load-file.js';
import { readLogLevel } from '../../daemon/config/log-level.js';
import { type ProvisioningConfig, provisioningOf, provisioningTable } from './provisioning-config.js';
import { parseProxyAddress, PROXY_FORMS, type ProxyAddress } from '../../lib/config/proxy-address.js';
import {
  amdKdsUrlOrBlank,
  replacesRoots,
  rootCaTable,
  type RootFiles,
  rootFilesOf,
} from '../../verifier/config/root-ca-config.js';
import { type SimulatorConfig, simulatorOf, simulatorTable } from './simulator-config.js';
import { type LimitedSocket, socketsList } from './sockets-config.js';
import { ignored } from '../../lib/config/unsupported.js';
import { pathValue, textValue } from '../../lib/config/values.js';
import { type Profile, profileKeys, profileOf } from '../../daemon/config/weakness.js';

/** Source of evidence. `auto` looks for a device; the others require one kind. */
export type PlatformChoice = 'auto' | 'tdx' | 'gcp-tdx' | 'sev-snp' | 'nitro' | 'nitro-tpm' | 'development' | 'fixture';

export interface ExternalListener extends ListenerConfig, ProxyProtocolConfig {
  /** Part of connections, calls and bytes of requests that one address may hold. */
  readonly peerShare: number;
  /** `ra-tls`: besides HTTP, HTTPS with a certificate of the application CA that embeds the attestation. */
  readonly tls: 'off' | 'ra-tls';
  /** Names in that certificate. */
  readonly tlsAltNames: readonly string[];
  /** Strangers may have the GPUs attested. */
  readonly gpuEvidence: boolean;
  /** null: as the host says, or open. */
  readonly access: ExternalAccess | null;
}

/** The checked configuration of the Guest Agent; paths are as written. */
export interface AgentConfig {
  /** `Server` header. */
  readonly ident: string;
  readonly logLevel: string;
  /** Seconds an idle connection is kept. */
  readonly keepAlive: number;
  readonly core: AgentCore;
  /** null: the listener is switched off with `enabled = false`. */
  readonly internal: ListenerConfig | null;
  /** How `GET /GetQuote` answers when a request names no encoding. */
  readonly getQuoteEncoding: 'base64' | 'hex';
  readonly internalV0: ListenerConfig | null;
  readonly external: ExternalListener | null;
  readonly guestApi: GuestApiListener | null;
  /** Further sockets of applications. */
  readonly sockets: readonly LimitedSocket[];
  /** Where the SPIFFE identity is kept as PEM files; null for nowhere. */
  readonly identity: { readonly directory: string | null };
}

/** The listener for the host. */
export interface GuestApiListener extends ListenerConfig {
  /** False at the default address: a machine that cannot listen there serves without. */
  readonly required: boolean;
}

export interface AgentCore {
  readonly profile: Profile;
  readonly keysFile: string;
  readonly composeFile: string;
  readonly sysConfigFile: string;
  /** Mount points whose space is shown. */
  readonly dataDisks: readonly string[];
  /** Unix socket of the Docker Engine. */
  readonly dockerSocket: string;
  readonly platform: PlatformChoice;
  readonly simulator: SimulatorConfig;
  readonly provisioning: ProvisioningConfig;
  /** The way to KMS and collateral services; null for that of the environment, or the network. */
  readonly proxy: ProxyAddress | null;
  /** Trust anchors for the KMS's evidence; vendor roots when null. */
  readonly insecureAllowExternalTrustAnchors: boolean;
  readonly rootCa: RootFiles;
  /** Hosts that URLs inside certificates are fetched from: names, or `*.` and a suffix. */
  readonly certificateHosts: readonly string[];
  /** PCCS base URLs, first to last; empty for the default. */
  readonly pccsUrls: readonly string[];
  /** "" for the default. */
  readonly amdKdsUrl: string;
  /** Recorded collateral instead of the network; null for the network. */
  readonly collateralFile: string | null;
  readonly collateralCache: CollateralCacheConfig;
  /** Limits of the queue for the evidence device. */
  readonly evidenceQueue: QuoteLimits;
  /** TCB statuses and advisories the KMS's platform may have. */
  readonly acceptedTcbStatuses: readonly string[];
  readonly acceptedAdvisoryIds: readonly string[];
}

const pccs = z.url({ protocol: /^https?$/ });

const proxyAddress = z.string().transform((text, context): ProxyAddress => {
  try {
    return parseProxyAddress(text);
  } catch {
    context.addIssue({ code: 'custom', message: PROXY_FORMS });
    return z.NEVER;
  }
});

const coreSchema = z.strictObject({
  ...profileKeys,
  keys_file: pathValue.default('/dstack/.host-shared/.appkeys.json'),
  compose_file: pathValue.default('/dstack/.host-shared/app-compose.json'),
  sys_config_file: pathValue.default('/dstack/.host-shared/.sys-config.json'),
  data_disks: z.array(pathValue).default(['/']),
  docker_socket: pathValue.default('/var/run/docker.sock'),
  platform: z
    .enum(['auto', 'tdx', 'gcp-tdx', 'sev-snp', 'nitro', 'nitro-tpm', 'development', 'fixture'])
    .default('auto'),
  simulator: simulatorTable.prefault({}),
  provisioning: provisioningTable.prefault({}),
  proxy: proxyAddress.nullable().default(null),
  insecure_allow_external_trust_anchors: z.boolean().default(false),
  root_ca: rootCaTable.prefault({}),
  certificate_hosts: certificateHosts,
  amd_kds_url: amdKdsUrlOrBlank.default(''),
  pccs_url: z.union([z.array(pccs).max(8), pccs.transform((url) => [url])]).default([]),
  ...collateralKeys,
  evidence_queue: evidenceQueueTable.prefault({}),
  accepted_tcb_statuses: z.array(z.string().min(1)).max(16).default(['UpToDate']),
  accepted_advisory_ids: z.array(z.string().min(1)).max(256).default([]),
  app_name: ignored,
  public_logs: ignored,
  public_sysinfo: ignored,
});

const schema = z.strictObject({
  default: z
    .strictObject({
      ident: z
        .string()
        .regex(/^[\x20-\x7e]*$/)
        .default('dstack guest agent'),
      log_level: textValue(readLogLevel).default('info'),
      keep_alive: z.number().min(0).max(3600).default(10),
      core: coreSchema.prefault({}),
      workers: ignored,
      max_blocking: ignored,
      temp_dir: ignored,
      limits: ignored,
    })
    .prefault({}),
  internal: listenerSchema({ get_quote_encoding: z.enum(['base64', 'hex']).default('base64') }).prefault({}),
  'internal-v0': listenerSchema({}).prefault({}),
  external: listenerSchema({
    tls: z.enum(['off', 'ra-tls']).optional(),
    tls_alt_names: z.array(z.string().min(1)).max(64).default([]),
    gpu_evidence: z.boolean().default(true),
    access: externalAccessTable.optional(),
    peer_share: z.number().positive().max(1).default(0.25),
    ...proxyProtocolKeys,
  })
    .superRefine(checkProxyProtocol)
    .refine((raw) => !raw.proxy_protocol || (raw.address?.kind ?? 'tcp') === 'tcp', {
      path: ['proxy_protocol'],
      error: 'needs an IP address in external.address',
    })
    .prefault({}),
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
 * Read before the file named on the command line, first to last; later files win key by key (spec/guest-agent.md section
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
export function parseAgentConfig(value: unknown, source: string): AgentConfig {
  const parsed = parseConfig(checkedSchema, value, source);
  const { external } = parsed;
  return {
    ident: parsed.default.ident,
    logLevel: parsed.default.log_level,
    keepAlive: parsed.default.keep_alive,
    core: coreOf(parsed.default.core),
    internal: listenerOf(parsed.internal, 'unix:/var/run/dstack.sock'),
    getQuoteEncoding: parsed.internal.get_quote_encoding,
    internalV0: listenerOf(parsed['internal-v0'], 'unix:/var/run/tappd.sock'),
    external: externalOf(external),
    guestApi: guestApiOf(parsed['guest-api']),
    sockets: parsed.sockets,
    identity: parsed.identity,
  };
}

function coreOf(core: z.infer<typeof coreSchema>): AgentCore {
  return {
    profile: profileOf(core),
    keysFile: core.keys_file,
    composeFile: core.compose_file,
    sysConfigFile: core.sys_config_file,
    dataDisks: core.data_disks,
    dockerSocket: core.docker_socket,
    platform: core.platform,
    simulator: simulatorOf(core.simulator),
    provisioning: provisioningOf(core.provisioning),
    proxy: core.proxy,
    insecureAllowExternalTrustAnchors: core.insecure_allow_external_trust_anchors,
    rootCa: rootFilesOf(core.root_ca),
    certificateHosts: core.certificate_hosts,
    pccsUrls: core.pccs_url,
    amdKdsUrl: core.amd_kds_url,
    collateralFile: core.collateral_file,
    collateralCache: collateralCacheOf(core),
    evidenceQueue: quoteLimitsOf(core.evidence_queue),
    acceptedTcbStatuses: core.accepted_tcb_statuses,
    acceptedAdvisoryIds: core.accepted_advisory_ids,
  };
}

interface RawListener {
  readonly enabled: boolean;
  readonly address?: BindAddress | undefined;
  readonly port?: number | undefined;
  readonly mode: number;
}

function listenerOf(raw: RawListener, address: string, port: number | null = null): ListenerConfig | null {
  if (!raw.enabled) return null;
  return { address: raw.address ?? parseBindAddress(address), port: raw.port ?? port, mode: raw.mode };
}

function externalOf(raw: z.infer<typeof schema>['external']): ExternalListener | null {
  const listener = listenerOf(raw, '0.0.0.0', 8090);
  if (listener === null) return null;
  return {
    ...listener,
    // HTTPS is possible on IP addresses only.
    tls: raw.tls ?? (listener.address.kind === 'tcp' ? 'ra-tls' : 'off'),
    tlsAltNames: raw.tls_alt_names,
    gpuEvidence: raw.gpu_evidence,
    access: raw.access ?? null,
    peerShare: raw.peer_share,
    ...proxyProtocolOf(raw),
  };
}

function guestApiOf(raw: RawListener): GuestApiListener | null {
  const listener = listenerOf(raw, 'vsock:0xffffffff', 8000);
  return listener === null ? null : { ...listener, required: raw.address !== undefined || raw.port !== undefined };
}
