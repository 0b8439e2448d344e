import { createHash, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { DEVELOPMENT_KMS_IMAGE } from '../../app/kms/simulated-evidence.ts';
import type { GpuRoots } from '../../attestation/roots/nvidia-roots.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { hexTextOrBlank } from '../../lib/config/values.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { buildVersion } from '../../lib/files/build-version.ts';
import { developmentGcpPcr0 } from '../../simulator/gcp/gcp-firmware.ts';
import { createDevelopmentGpus } from '../../simulator/gpu/gpus.ts';
import { DEVELOPMENT_ROOT_FILES, type DevelopmentRootKey, writeDevelopmentRoots } from '../../simulator/roots.ts';
import { developmentSnpMinimum } from '../../simulator/snp/snp-machine.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../simulator/tpm/tpm-pki.ts';
import { recordingJson } from '../../attestation/recording.ts';
import { vendorAnswers } from '../../simulator/vendor-answers.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import type { Anvil } from './chain/anvil.ts';
import { KEYS, openFolder, readManifest, replaceFile, writeManifest } from '../shared/development/folder.ts';
import { readSettings, updateFile, updateSettings } from './generated-files.ts';
import type { KmsMeasurement } from '../fleet/machines/simulated-measurement.ts';
import { type ImageChoice, imageOf, MACHINE_KINDS } from './platforms.ts';

/** The certificates of both services hold for these, whatever domain Bootstrap was given. */
const OWN_NAMES = ['127.0.0.1', 'localhost'];

const SNP_MINIMUM = 'sev-snp-minimum.json';

/** Files and settings of one development system; every path is absolute. */
export interface Workspace extends ImageChoice {
  readonly directory: string;
  /** Number of GPUs in the guest agent's machine. */
  readonly gpus: number;
  /** 32 bytes; every development key is derived from it. */
  readonly seed: Uint8Array;
  /** VM configuration of the applications' machines, JSON. */
  readonly vmConfig: string;
  readonly kmsPort: number;
  readonly agentPort: number;
  /** The chain that holds the policy; missing for a policy file. */
  readonly chain?: SystemChain | undefined;
  readonly paths: {
    readonly kmsConfig: string;
    readonly agentConfig: string;
    readonly keys: string;
    readonly policy: string;
    readonly collateral: string;
    /** Trust anchors of the development platform, by their names in a `root_ca` table. */
    readonly rootCa: Readonly<Record<DevelopmentRootKey, string>>;
    /** Trust anchors of its GPUs; written only if it has some. */
    readonly gpuRoots: Readonly<Record<keyof GpuRoots, string>>;
    readonly compose: string;
    readonly agentSocket: string;
    readonly tappdSocket: string;
    readonly clients: string;
    readonly system: string;
  };
}

export interface SystemChain {
  readonly node: Anvil;
  /** `core.auth_api.chain` of the KMS. */
  readonly settings: Record<string, unknown>;
  /** @param app null until the KMS has root keys */
  register(workspace: Workspace, kms: KmsMeasurement, app: Application | null): Promise<void>;
}

/** An application as a policy lists it; hex. */
export interface Application {
  readonly appId: string;
  readonly composeHash: string;
}

/**
 * Writes the files that an operator writes for a KMS and a guest agent, and those that replace the hardware vendor:
 * seed, roots and collateral of the development platform. A directory that was used before keeps its seed and its
 * user's edits.
 * @param now unix seconds, dates the collateral
 */
export function createWorkspace(
  directory: string,
  ports: { readonly kms: number; readonly agent: number },
  now: number,
  machine: Pick<Workspace, 'platform' | 'gpus' | 'imageDocument' | 'chain'> & { readonly isFleet?: boolean } = {
    platform: 'tdx',
    gpus: 0,
  },
): Workspace {
  const root = resolve(directory);
  openFolder(root);
  const workspace = { ...describe(root, machine, ports), chain: machine.chain };
  const { paths, seed } = workspace;
  for (const folder of [paths.clients, join(root, 'agent')]) mkdirSync(folder, { recursive: true, mode: 0o700 });
  if (!existsSync(join(root, 'seed'))) replaceFile(join(root, 'seed'), hex(seed), 0o600);
  writeRoots(workspace);
  writeCollateral(workspace, now);
  updateSettings(root, join(root, 'images.json'), knownImages(workspace));
  if (machine.platform === 'sev-snp')
    updateFile(root, join(root, SNP_MINIMUM), JSON.stringify(developmentSnpMinimum(), null, 2));
  writeSystemConfig(workspace, [`https://localhost:${ports.kms}`]);
  if (machine.isFleet !== true) updateSettings(root, paths.kmsConfig, kmsConfig(workspace));
  updateSettings(root, paths.agentConfig, agentConfig(workspace), 0o600);
  return workspace;
}

/**
 * Writes the compose file of the guest agent's application. It names the KMS its keys must come from, so that KMS must
 * exist first.
 * @param keyProviderId `ca_pubkey` of the response to Bootstrap
 */
export function writeApplication(workspace: Workspace, keyProviderId: string): Application {
  const { directory, paths } = workspace;
  updateSettings(directory, paths.compose, {
    manifest_version: 2,
    name: 'development-app',
    runner: 'docker-compose',
    docker_compose_file: 'services: {}\n',
    key_provider: 'kms',
    key_provider_id: keyProviderId,
    public_tcbinfo: true,
  });
  const composeHash = createHash('sha256').update(readFileSync(paths.compose)).digest('hex');
  const defaultId = composeHash.slice(0, 40);
  const manifest = readManifest(directory);
  if (manifest.appId === undefined) writeManifest(directory, { ...manifest, appId: defaultId });
  updateSettings(directory, paths.agentConfig, agentConfig(workspace), 0o600);
  // The agent checks the rest of its file: its schema would load most of its code here.
  const key = 'default.core.provisioning.app_id';
  const given = valueAt(readSettings(paths.agentConfig), key) ?? '';
  const appId = parseConfig(hexTextOrBlank(20), given, `${paths.agentConfig}: ${key}`);
  return { composeHash, appId: appId || defaultId };
}

/** Signing them is slow, so those that this build has written for this seed stay. */
function writeRoots({ directory, seed, paths }: Workspace): void {
  const digest = (): string => {
    const hash = createHash('sha256').update(seed).update(JSON.stringify(buildVersion()));
    for (const file of Object.values(paths.rootCa)) hash.update(existsSync(file) ? readFileSync(file) : 'missing');
    return hash.digest('hex');
  };
  const manifest = readManifest(directory);
  if (manifest.roots === digest()) return;
  writeDevelopmentRoots(directory, seed);
  writeManifest(directory, { ...manifest, roots: digest() });
}

function writeCollateral({ directory, seed, gpus: count, paths }: Workspace, now: number): void {
  const gpus = count === 0 ? null : createDevelopmentGpus({ seed, count, clock: () => now, statusDays: 30 });
  updateFile(
    directory,
    paths.collateral,
    recordingJson([...vendorAnswers(seed, { now }), ...(gpus?.recording() ?? [])]),
  );
  if (gpus === null) return;
  writeFileSync(paths.gpuRoots.device, certificatePem(gpus.roots.device));
  writeFileSync(paths.gpuRoots.reference, certificatePem(gpus.roots.reference));
}

function describe(
  directory: string,
  { platform, gpus, imageDocument }: Pick<Workspace, 'platform' | 'gpus' | 'imageDocument'>,
  ports: { readonly kms: number; readonly agent: number },
): Workspace {
  const image = createHash('sha256').update('development image').digest();
  const at = (...parts: string[]): string => join(directory, ...parts);
  return {
    directory,
    platform,
    gpus,
    seed: storedSeed(at('seed')) ?? randomBytes(32),
    image,
    imageDocument,
    vmConfig: JSON.stringify({
      ...imageOf({ platform, image, imageDocument }).vmConfig,
      cpu_count: 1,
      memory_size: 2147483648,
    }),
    kmsPort: ports.kms,
    agentPort: ports.agent,
    paths: {
      kmsConfig: at('kms.toml'),
      agentConfig: at('dstack.toml'),
      keys: at(KEYS),
      policy: at('policy.json'),
      collateral: at('collateral.json'),
      rootCa: Object.fromEntries(
        Object.entries(DEVELOPMENT_ROOT_FILES).map(([key, file]) => [key, at(file)]),
      ) as Record<DevelopmentRootKey, string>,
      gpuRoots: { device: at('gpu-root.pem'), reference: at('rim-root.pem') },
      compose: at('agent', 'app-compose.json'),
      agentSocket: at('agent', 'dstack.sock'),
      tappdSocket: at('agent', 'tappd.sock'),
      clients: at('clients'),
      system: at('system.json'),
    },
  };
}

function storedSeed(file: string): Uint8Array | null {
  if (!existsSync(file)) return null;
  const seed = Buffer.from(readFileSync(file, 'latin1'), 'hex');
  if (seed.length !== 32)
    throw new Error(`${file} does not hold 64 hex digits: restore it, or give another --dir, which has other keys`);
  return seed;
}

/** Launch measurements that an operator registers, so that applications and other KMSs are identified by them. */
function knownImages(workspace: Workspace): Record<string, unknown> {
  const images = [imageOf(workspace), MACHINE_KINDS.tdx.image(DEVELOPMENT_KMS_IMAGE)];
  return Object.fromEntries(images.map(({ osImageHash, launches }) => [osImageHash, launches]));
}

export function writeSystemConfig({ directory, vmConfig }: Workspace, kmsUrls: readonly string[]): void {
  const config = { kms_urls: kmsUrls, gateway_urls: [], vm_config: vmConfig };
  updateSettings(directory, join(directory, 'agent', 'sys-config.json'), config);
}

function kmsConfig({ directory, platform, kmsPort, paths, chain }: Workspace): Record<string, unknown> {
  return {
    rpc: { address: '127.0.0.1', port: kmsPort, alt_names: OWN_NAMES },
    core: {
      cert_dir: paths.keys,
      site_name: 'development',
      image: {
        verify: true,
        known_measurements: join(directory, 'images.json'),
        gcp_pcr0: [hex(developmentGcpPcr0())],
      },
      // Key release to GCP, SEV-SNP and NitroTPM is off by default.
      ...(platform === 'gcp-tdx' ? { gcp_projects: [DEVELOPMENT_GCP_PROJECT] } : {}),
      ...(platform === 'sev-snp' ? { sev_snp_key_release: true } : {}),
      ...(platform === 'nitro-tpm' ? { aws_nitro_tpm_key_release: true } : {}),
      auth_api:
        chain === undefined ? { type: 'file', file: { path: paths.policy } } : { type: 'chain', chain: chain.settings },
      onboard: { address: '127.0.0.1', port: kmsPort },
      identity: { issuer: new URL(`https://localhost:${kmsPort}`).origin },
      // Applications on this machine are `localhost` too.
      evidence: { source: 'development', seed_file: join(directory, 'seed'), insecure_share_domain: true },
      attestation: {
        insecure_allow_external_trust_anchors: true,
        collateral_file: paths.collateral,
        ...(platform === 'sev-snp' ? { sev_snp_tcb_requirements_file: join(directory, SNP_MINIMUM) } : {}),
        root_ca: paths.rootCa,
      },
    },
  };
}

/** `host:port` of the agent's public listener. */
export const agentAddress = ({ agentPort }: Workspace): string => `127.0.0.1:${agentPort}`;

export const keysFileOf = ({ compose }: Workspace['paths']): string => join(dirname(compose), 'appkeys.json');

export function agentConfig(
  { directory, platform, gpus, seed, agentPort, paths }: Workspace,
  appId = readManifest(directory).appId,
): Record<string, unknown> {
  return {
    default: {
      log_level: 'warn',
      core: {
        keys_file: keysFileOf(paths),
        compose_file: paths.compose,
        sys_config_file: join(directory, 'agent', 'sys-config.json'),
        platform: 'development',
        ...(appId === undefined ? {} : { provisioning: { app_id: appId } }),
        simulator: {
          mock_attestation_seed: hex(seed),
          machine: MACHINE_KINDS[platform].machine,
          gpus,
          // The developer's engine runs other projects, whose containers and logs are not this application's.
          compose_project: 'dstack-dev',
        },
        insecure_allow_external_trust_anchors: true,
        root_ca: paths.rootCa,
      },
    },
    internal: { address: `unix:${paths.agentSocket}`, mode: '0600' },
    'internal-v0': { address: `unix:${paths.tappdSocket}`, mode: '0600' },
    external: { address: '127.0.0.1', port: agentPort, tls: 'ra-tls', tls_alt_names: OWN_NAMES },
  };
}
