import { existsSync } from 'node:fs';
import { z } from 'zod';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { type ConfigDocument, readConfigFiles, sourceOf } from '../../lib/config/config-files.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { mergeDocuments } from '../../lib/config/merge.ts';
import { ignored } from '../../lib/config/unsupported.ts';
import { camelCased, listenHost, pathValue } from '../../lib/config/values.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';
import { attestationTable, trustOf } from './attestation-config.ts';
import { downloadUrl, imageTable } from './image-config.ts';
import { checkPccsPins } from './pccs-url.ts';

const PREFIX = 'DSTACK_VERIFIER_';
/** Tells clients where the service is. */
const OF_CLIENTS = 'DSTACK_VERIFIER_URL';

/** The checked configuration of the Verifier service. */
export type VerifierConfig = ReturnType<typeof parseVerifierConfig>;

/** Read when `--config` names no other, as by upstream's `dstack-verifier`. */
const DEFAULT_FILE = 'dstack-verifier.toml';

/** The keys down to `pccs_url` are those of upstream's `dstack-verifier`, with its defaults. The others are the KMS's. */
const keys = {
  /** The address to listen on. The service warns if a file leaves it out. */
  address: listenHost.optional(),
  /** The port for all protocols, `/health`, `/metrics` and `/openapi.json`. `--port` overrides it. */
  port: z.number().int().min(0).max(65_535).default(8080),
  /** Images are kept in `images/<hash>` below this folder. */
  image_cache_dir: pathValue.default('/tmp/dstack-verifier/cache'),
  /** Where [OS images](docs/reference/verifier-configuration.md#os-images) come from. `""` downloads none. */
  image_download_url: z
    .preprocess((text) => (text === '' ? null : text), downloadUrl.nullable())
    .default('https://download.dstack.org/os-images/mr_{OS_IMAGE_HASH}.tar.gz'),
  /** The longest time for one image. A call may take 60 seconds longer. */
  image_download_timeout_secs: z.number().int().min(1).max(86_400).default(300),
  attestation: attestationTable.prefault({}),
  /** The name of `attestation.urls.pccs` in upstream dstack 0.5. */
  pccs_url: z
    .url({ protocol: /^https?$/ })
    .or(z.literal(''))
    .superRefine(checkPccsPins)
    .default(''),
  image: imageTable.pick({ known_measurements: true, gcp_pcr0: true }).prefault({}),
  metrics: z
    .strictObject({
      /** Serve `/metrics`. */
      enabled: z.boolean().default(true),
    })
    .prefault({}),
  /**
   * The share of the [limits](docs/reference/verifier-configuration.md#limits) for one address or IPv6 /64. Set `1` if
   * all callers have one address.
   */
  peer_share: z.number().positive().max(1).default(0.25),
  ...proxyProtocolKeys,
  // Settings of the web framework of dstack 0.5.
  workers: ignored,
  keep_alive: ignored,
  limits: ignored,
};

/** The names at the top of the file. */
const VERIFIER_KEYS = Object.keys(keys);

const schema = z
  .strictObject(keys)
  .superRefine(checkProxyProtocol)
  .refine(({ pccs_url: old, attestation }) => old === '' || attestation.urls.pccs === '', {
    path: ['pccs_url'],
    error: 'is the older name of attestation.urls.pccs; keep one',
  });

export interface VerifierDocument extends ConfigDocument {
  /** Names of the environment variables that changed a setting, and of those that only look as if they did. */
  readonly variables: { readonly used: readonly string[]; readonly unused: readonly string[] };
}

/**
 * Reads `file`, else the default file if it exists, and then the environment.
 * @throws ConfigError CONFIG_UNREADABLE, CONFIG_MALFORMED
 */
export function readVerifierConfig(file: string | null, environment: Environment): VerifierDocument {
  const document = readConfigFiles(file ?? (existsSync(DEFAULT_FILE) ? DEFAULT_FILE : null), []);
  const { settings, ...variables } = settingsIn(environment, VERIFIER_KEYS);
  return { ...document, value: mergeDocuments(document.value, settings), variables };
}

/** @throws ConfigError CONFIG_INVALID naming every offending key */
export function parseVerifierConfig(document: ConfigDocument & Partial<VerifierDocument>) {
  const source = [sourceOf(document), ...(document.variables?.used ?? [])].join(', ');
  // The tables that the KMS has too are below `core` there.
  const raw = parseConfig(schema, document.value, source, (text) => text.replaceAll('core.attestation', 'attestation'));
  const { address, pccs_url: pccs, attestation, image, metrics, ...rest } = withTrustedProxies(raw);
  const { workers: _workers, keep_alive: _alive, limits: _limits, ...settings } = rest;
  return camelCased({
    ...settings,
    // The service authenticates no caller. Upstream's default is 0.0.0.0, which the file that it ships also states.
    address: address ?? '127.0.0.1',
    attestation: trustOf(pccs === '' ? attestation : { ...attestation, urls: { ...attestation.urls, pccs } }),
    knownMeasurements: image.known_measurements,
    gcpFirmware: image.gcp_pcr0,
    metricsEnabled: metrics.enabled,
  });
}

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * The settings in variables such as `DSTACK_VERIFIER_ATTESTATION__URLS__PCCS`, where `__` stands for a dot. Variables
 * that name no top-level key are left out: Kubernetes sets several for a Service named dstack-verifier, among them
 * `DSTACK_VERIFIER_PORT=tcp://…`.
 * @throws ConfigError CONFIG_MALFORMED
 */
function settingsIn(
  environment: Environment,
  known: readonly string[],
): { readonly settings: Record<string, unknown>; readonly used: string[]; readonly unused: string[] } {
  let settings: Record<string, unknown> = {};
  const [used, unused]: [string[], string[]] = [[], []];
  for (const [name, text] of Object.entries(environment)) {
    if (!name.startsWith(PREFIX) || name === OF_CLIENTS || text === undefined) continue;
    const path = name.slice(PREFIX.length).toLowerCase().split('__');
    const isSetting = known.includes(path[0] ?? '') && !text.startsWith('tcp://');
    (isSetting ? used : unused).push(name);
    if (!isSetting) continue;
    const setting = path.reduceRight((inner, key): unknown => ({ [key]: inner }), valueOf(text.trim()));
    settings = mergeDocuments(settings, setting);
  }
  return { settings, used, unused };
}

/** Numbers, booleans, lists and quoted strings as in JSON; anything else is a string. */
function valueOf(text: string): unknown {
  return parseIfJson(text) ?? text;
}

/** For the generators of the manual, in scripts/tables/. */
export { schema as verifierSchema };
