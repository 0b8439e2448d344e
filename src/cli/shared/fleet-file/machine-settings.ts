// Builds the kms.toml of one machine from the table `[settings]` of fleet.toml, which all machines share.
import { DEVELOPMENT_ROOT_FILES } from '../../../lib/config/development-root-files.ts';
import { isTable, mergeDocuments, valueAt } from '../../../lib/config/merge.ts';
import { hostOf } from './fleet-schema.ts';
import { simulatorFiles } from '../fleet-folder/named-files.ts';

/** A KMS's configuration as it is written in kms.toml. */
export type Settings = Readonly<Record<string, unknown>>;

export const PORTS = { main: 8000, admin: 8001 } as const;
export const DISK = '/var/lib/kms';

/** fleet.toml may not set these: they are secrets, or belong to one machine, or the commands rely on their values. */
export const OWN_KEYS = [
  'listeners',
  'rpc.address',
  'rpc.port',
  'rpc.health_port',
  'rpc.tls',
  'core.admin',
  'core.admin_token_hash',
  'core.attestation.collateral_cache_dir',
  'core.audit.directory',
  'core.audit.peers',
  'core.cert_dir',
  'core.evidence',
  'core.expected_root',
  'core.handover',
  'core.image.cache_dir',
  'core.join',
  'core.join_ticket_file',
  'core.join_token_file',
  'core.keyring_dir',
  'core.onboard',
  'core.persist',
  'core.read_only',
];

/** Settings that name a file of the workstation, with the name of its copy in the measured Compose file. */
export const COPIED_FILES: Readonly<Record<string, string>> = {
  'core.attestation.sev_snp_tcb_requirements_file': 'snp-minimum.json',
  'core.image.known_measurements': 'images.json',
};

const DEFAULTS = {
  // An image before dstack-node 0.8 refuses the second setting, and so never starts with its own unsafe defaults.
  core: { audit: { retention_days: 400 }, insecure_keys_without_proof: false },
};
const DOWNLOAD_URL = 'https://download.dstack.org/os-images/mr_{OS_IMAGE_HASH}.tar.gz';

export interface MachineFacts {
  /** SHA-256 of its admin token, hex. */
  readonly tokenHash: string;
  /** null for the machine that makes the first root. */
  readonly expectedRoot: string | null;
  /** URLs of the replicas that it watches. */
  readonly peers: readonly string[];
}

interface Place extends MachineFacts {
  readonly ownUrls: readonly string[];
  readonly otherUrls: readonly string[];
  /** The folder of `dstack dev` for a simulated machine. */
  readonly simulator: string | null;
}

/**
 * The whole configuration of one machine's KMS: defaults, then the shared settings, and then the values that the
 * commands rely on.
 */
export function machineSettings(shared: Settings, place: Place): Settings {
  const { tokenHash, expectedRoot, peers, simulator } = place;
  const ownHosts = [...new Set(place.ownUrls.map(hostOf))];
  const otherHosts = [...place.otherUrls, ...peers].map(hostOf).filter((host) => !ownHosts.includes(host));
  // Adds to a list in `[settings]`. A value that is no list is left for the check of the settings to report.
  const sharedListPlus = (key: string, more: readonly string[]): unknown => {
    const given = valueAt(shared, key) ?? [];
    return Array.isArray(given) ? [...new Set([...given, ...more])] : given;
  };
  const fixed = {
    rpc: { alt_names: sharedListPlus('rpc.alt_names', ownHosts) },
    core: {
      handover: 'window',
      reserved_names: sharedListPlus('core.reserved_names', otherHosts),
      ...(expectedRoot === null ? {} : { expected_root: expectedRoot }),
      onboard: { allowed_hosts: ownHosts },
      admin: { enabled: true, address: '0.0.0.0', auth_token_hash: tokenHash, tls: {} },
      audit: { peers },
    },
  };
  const platform = simulator === null ? { core: { image: { download_url: DOWNLOAD_URL } } } : simulatedIn(simulator);
  // A later layer overrides an earlier one.
  return [DEFAULTS, platform, shared, storedIn(DISK), fixed].reduce<Settings>(mergeDocuments, {});
}

/** The settings that put a KMS's keys and caches on this disk. */
export function storedIn(disk: string): Settings {
  return {
    core: {
      cert_dir: `${disk}/keys`,
      attestation: { collateral_cache_dir: `${disk}/cache/collateral` },
      image: { cache_dir: `${disk}/cache` },
    },
  };
}

/** Makes a KMS use and trust the simulated hardware of a folder of `dstack dev`. */
export function simulatedIn(directory: string): Settings {
  const { images, seed, collateral, tdxRoot } = simulatorFiles(directory);
  return {
    core: {
      image: { known_measurements: images },
      evidence: { source: 'development', seed_file: seed, insecure_share_domain: true },
      attestation: {
        insecure_allow_external_trust_anchors: true,
        collateral_file: collateral,
        root_ca: { tdx: tdxRoot },
      },
    },
  };
}

/** Replaces the path in each of these dotted keys that is set. */
export function withPaths(
  settings: Settings,
  keys: readonly string[],
  replace: (path: string, key: string) => string,
): Settings {
  return keys.reduce((result, key) => {
    const path = valueAt(settings, key);
    if (typeof path !== 'string' || path === '') return result;
    // For the key "a.b", this is { a: { b: <the new path> } }.
    const change = key.split('.').reduceRight<unknown>((value, name) => ({ [name]: value }), replace(path, key));
    return mergeDocuments(result, change);
  }, settings);
}

/** Settings that name a trust anchor or collateral in a file. */
export const TRUST_FILES = [
  'collateral_file',
  ...Object.keys(DEVELOPMENT_ROOT_FILES).map((key) => `root_ca.${key}`),
].map((key) => `core.attestation.${key}`);

/** Flattens nested tables into pairs of a dotted key and its value. Each key begins with `key`. */
export function leavesOf(value: unknown, key: string): [string, unknown][] {
  if (!isTable(value)) return [[key, value]];
  return Object.entries(value).flatMap(([name, inner]) => leavesOf(inner, `${key}.${name}`));
}
