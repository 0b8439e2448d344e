import { join, resolve } from 'node:path';
import { z } from 'zod';
import { packageFolder } from '../../lib/files/build-version.ts';
import { certificateHosts } from '../../verifier/config/certificate-hosts.ts';
import { collateralKeys, withCollateralCache } from '../../verifier/config/collateral-config.ts';
import { evidenceQueueTable, quoteLimitsOf } from '../../daemon/config/evidence-queue-config.ts';
import { externalAccessTable } from './external-access-config.ts';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { agentIdentityTable } from '../../daemon/config/identity-config.ts';
import {
  checkLocal,
  type ListenerConfig,
  listenerSchema,
  networkKeys,
  parseBindAddress,
} from '../../daemon/config/listener-config.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { readLogLevel } from '../../daemon/config/log-level.ts';
import { parseProxyAddress, type ProxyAddress } from '../../lib/config/proxy-address.ts';
import { amdKdsUrlOrBlank, replacesRoots, rootCaTable } from '../../verifier/config/root-ca-config.ts';
import { simulatorOf, simulatorTable } from './simulator-config.ts';
import { socketsList } from './sockets-config.ts';
import { ignored } from '../../lib/config/unsupported.ts';
import { camelCased, hexTextOrBlank, pathValue, textValue } from '../../lib/config/values.ts';
import { checkPccsPins } from '../../verifier/config/pccs-url.ts';

/** The checked configuration of the Guest Agent; paths are as written. A listener that is switched off is null. */
export type AgentConfig = ReturnType<typeof parseAgentConfig>;
export type AgentCore = ReturnType<typeof coreOf>;
export type ExternalListener = NonNullable<ReturnType<typeof externalOf>>;

const GUEST_SOCKET = 'unix:/var/run/dstack.sock';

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
   * `auto`, `file` or `kms`: [where the keys come from](docs/reference/agent-configuration.md#where-the-keys-come-from)
   * if the compose file names a KMS. `file` reads `keys_file`, and `kms` asks the KMS.
   */
  source: z.enum(['auto', 'file', 'kms']).default('auto'),
  /**
   * The KMS's replicas, tried in order. For certificates, the one that responded last is tried first.
   * @default from the host
   */
  kms_urls: z
    .array(z.url({ protocol: /^https$/ }))
    .max(16)
    .default([]),
  /**
   * The pin: `ca_pubkey` of the KMS. **Get it from the KMS's operator, never from the host.** If the compose file has
   * one too, they must be equal.
   * @default from the compose file
   */
  key_provider_id: hexTextOrBlank().default(''),
  /**
   * The application id of an enclave, where no measurement contains it.
   * @default from the compose hash
   */
  app_id: hexTextOrBlank(20).default(''),
  /** Also write the keys from the KMS to `keys_file`. Otherwise they stay in memory. */
  write_keys_file: z.boolean().default(false),
  /** Accept any KMS, even the host's own. */
  insecure_allow_unpinned_kms: z.boolean().default(false),
  /** Accept a KMS without evidence. */
  insecure_allow_unattested_kms: z.boolean().default(false),
  /**
   * Demand [session binding](docs/reference/kms-configuration.md#session-binding) in both directions, for every key,
   * certificate and trust anchor.
   */
  bind_session: z.boolean().default(false),
});

const coreSchema = z.strictObject({
  /** The application's keys. An enclave needs no such file. */
  keys_file: pathValue.default('/dstack/.host-shared/.appkeys.json'),
  /** The application's definition. An enclave needs no such file. */
  compose_file: pathValue.default('/dstack/.host-shared/app-compose.json'),
  /** The settings from the host. An enclave needs no such file. */
  sys_config_file: pathValue.default('/dstack/.host-shared/.sys-config.json'),
  /** The mount points whose usage the agent reports. */
  data_disks: z.array(pathValue).default(['/']),
  /** The Docker Engine that is asked for containers, their health and their logs. */
  docker_socket: pathValue.default('/var/run/docker.sock'),
  /**
   * The source of evidence: `tdx`, `gcp-tdx`, `sev-snp`, `nitro` or `nitro-tpm`, or the simulated `development` or
   * `fixture`. `auto` detects the hardware, and never simulates. With `agent`, this agent runs [in a
   * container](docs/guides/agent-container.md), and asks the agent of the OS image.
   */
  platform: z
    .enum(['auto', 'tdx', 'gcp-tdx', 'sev-snp', 'nitro', 'nitro-tpm', 'agent', 'development', 'fixture'])
    .default('auto'),
  /** The socket of the OS image's agent, for `platform = "agent"`. */
  agent_socket: pathValue.default('/var/run/dstack.sock'),
  simulator: simulatorTable.prefault({}),
  provisioning: provisioningTable.prefault({}),
  /**
   * The [proxy](docs/reference/dependencies.md#proxies-and-private-cas) for the KMS and for collateral.
   * @default from the environment
   */
  proxy: proxyAddress.nullable().default(null),
  /** Must be `true` for any `root_ca` other than AMD's own. */
  insecure_allow_external_trust_anchors: z.boolean().default(false),
  /** The trust anchors for the KMS's evidence. */
  root_ca: rootCaTable.prefault({}),
  /** The hosts that URLs in vTPM certificates may point to. With an empty list, nothing is fetched. */
  certificate_hosts: certificateHosts,
  /** The service for AMD's collateral. */
  amd_kds_url: amdKdsUrlOrBlank.default(''),
  /**
   * The service for Intel's collateral, or a list that is tried in order. An address may [pin a
   * certificate](docs/guides/collateral.md#a-pccs-with-a-self-signed-certificate).
   */
  pccs_url: z
    .union([z.array(pccs).max(8), pccs.transform((url) => [url])])
    .superRefine(checkPccsPins)
    .default([]),
  ...collateralKeys,
  evidence_queue: evidenceQueueTable.prefault({}),
  /** The accepted ratings of the KMS's firmware. The value `"any"` is not allowed here. */
  accepted_tcb_statuses: z.array(z.string().min(1)).max(16).default(['UpToDate']),
  /**
   * The security advisories that are accepted with a status other than `UpToDate`. The value `"any"` is not allowed
   * here.
   */
  accepted_advisory_ids: z.array(z.string().min(1)).max(256).default([]),
  app_name: ignored,
  public_logs: ignored,
  public_sysinfo: ignored,
});

const schema = z.strictObject({
  default: z
    .strictObject({
      /** The `Server` header. */
      ident: z
        .string()
        .regex(/^[\x20-\x7e]*$/)
        .default('dstack guest agent'),
      /**
       * `trace`, `debug`, `info` (or `normal`), `warn` (`critical`), `error`, `fatal` or `silent` (`off`). At the
       * start, `RUST_LOG` overrides it.
       */
      log_level: textValue(readLogLevel).default('info'),
      /** The seconds after which an idle connection is closed. */
      keep_alive: z.number().min(0).max(3600).default(10),
      core: coreSchema.prefault({}),
      workers: ignored,
      max_blocking: ignored,
      temp_dir: ignored,
      limits: ignored,
    })
    .prefault({}),
  /** The guest socket. **Anyone who can connect gets the application's keys.** */
  internal: listenerSchema({
    /** The default encoding of `GET /GetQuote`. Upstream uses `hex`, and so does our agent for OS images. */
    get_quote_encoding: z.enum(['base64', 'hex']).default('base64'),
    ...networkKeys,
  })
    .superRefine(checkLocal)
    .prefault({}),
  /** The socket of the legacy API, Tappd. */
  'internal-v0': listenerSchema(networkKeys).superRefine(checkLocal).prefault({}),
  /** The [public listener](docs/reference/agent-configuration.md#public-listener). */
  external: listenerSchema({
    /**
     * With `ra-tls`, the port serves HTTPS beside HTTP. Its certificate is from the application's CA, and embeds the
     * evidence.
     * @default `ra-tls` on an IP address, else `off`
     */
    tls: z.enum(['off', 'ra-tls']).optional(),
    /** The names in that certificate. */
    tls_alt_names: z.array(z.string().min(1)).max(64).default([]),
    /** Serve `/attestation?gpus=true`, so that unauthenticated clients can have the GPUs attested. */
    gpu_evidence: z.boolean().default(true),
    /**
     * Demands [tokens](docs/reference/agent-configuration.md#tokens-for-the-public-listener).
     * @default from the host, else all scopes are open
     */
    access: externalAccessTable.optional(),
    /** The share of connections, calls and request bytes for one address. Set `1` behind an HTTP proxy. */
    peer_share: z.number().positive().max(1).default(0.25),
    ...proxyProtocolKeys,
  })
    .superRefine(checkProxyProtocol)
    .refine((raw) => !raw.proxy_protocol || (raw.address?.kind ?? 'tcp') === 'tcp', {
      path: ['proxy_protocol'],
      error: 'needs an IP address in external.address',
    })
    .prefault({}),
  /**
   * The API for the host. Unless you set its address or port, it is off without vsock, in enclaves and in simulation.
   */
  'guest-api': listenerSchema({}).prefault({}),
  /** Up to 16 sockets that serve only some methods. */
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
  if (core.platform === 'agent' && (core.provisioning.source === 'kms' || core.provisioning.write_keys_file))
    return 'default.core.provisioning: with platform = "agent" the keys are those of the boot flow, so remove source and write_keys_file';
  return null;
}

/** The agent would take the other agent's place, and then ask itself. */
function listensOnAgentSocket({ default: { core }, internal }: z.infer<typeof schema>): boolean {
  const address = listenerOf(internal, GUEST_SOCKET)?.address;
  return core.platform === 'agent' && address?.kind === 'unix' && resolve(address.path) === resolve(core.agent_socket);
}

const checkedSchema = schema.superRefine((value, context) => {
  const problem = problemOf(value.default.core);
  if (problem !== null) context.addIssue({ code: 'custom', message: problem });
  if (listensOnAgentSocket(value))
    context.addIssue({ code: 'custom', message: 'internal.address: must differ from default.core.agent_socket' });
});

/**
 * Read first to last; later files win key by key (notes/guest-agent.md section 2). A file on the command line takes the
 * place of those in the working directory.
 */
export const DEFAULT_CONFIG_FILES = [
  // Settings that a folder for OS images or the container comes with; elsewhere there is no such file.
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
    internal: listenerOf(parsed.internal, GUEST_SOCKET),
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

/** For the generators of the manual, in scripts/tables/. */
export { schema as agentSchema };
