import { copyFileSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DevelopmentSystem } from '../shared/development/system-file.ts';
import { DEFAULT_PLATFORMS } from '../../kms/policy/file/platform-denial-reasons.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../simulator/tpm/tpm-pki.ts';
import { withEditLock } from '../policy/edit-lock.ts';
import { answered, ok, opened, refusalOf } from './responses.ts';
import { awaitOnboarding, bootstrap, caPublicKey, hasRootKeys, systemRoot } from './bootstrap.ts';
import { type ClientPair, kmsCaOf, OTHER_APPS, serverCaFile, writeClients } from './clients.ts';
import { type DstackProcess, startDstack } from './child.ts';
import { writeExpectFile } from './expectations.ts';
import { readManifest } from '../shared/development/folder.ts';
import { readSettings, updateSettings } from './generated-files.ts';
import type { Settings } from './merge-edits.ts';
import { tlsClient, unixClient } from './http.ts';
import { computeKmsMeasurement, type KmsMeasurement } from '../fleet/machines/simulated-measurement.ts';
import { imageOf, MACHINE_KINDS } from './platforms.ts';
import { developmentRoots, hasLeaked, leakedPinWarning } from '../shared/development/roots.ts';
import { type Application, type Workspace, writeApplication } from './workspace.ts';

/**
 * A running KMS and guest agent, with everything that clients need to reach them; written to `system.json` as it is.
 */
export interface System extends Pick<DevelopmentSystem, 'kmsRoot' | 'osImage' | 'platform' | 'gpus' | 'verification'> {
  readonly directory: string;
  readonly agentSocket: string;
  readonly tappdSocket: string;
  readonly agentUrl: string;
  readonly kmsUrl: string;
  /** Path of the KMS root CA, PEM. */
  readonly kmsCa: string;
  /** The application the guest agent runs for. */
  readonly appId: string;
  readonly composeHash: string;
  readonly policyFile: string;
  /** With `--chain`: the JSON-RPC endpoint. The policy file is then not used. */
  readonly chainUrl?: string | undefined;
  readonly kmsKeys: string;
  readonly clients: Readonly<Record<'app' | 'noCollateral' | keyof typeof OTHER_APPS, ClientPair>>;
}

export interface RunningSystem {
  readonly system: System;
  readonly processes: readonly DstackProcess[];
  /** Allows an application of `--compose`, unless the user has revoked this version. */
  register(app: Application): Promise<void>;
  stop(): Promise<void>;
}

interface BringUpOptions {
  readonly withAgent?: boolean;
  /** Leaves Bootstrap and /finish to the user. */
  readonly onboard?: boolean | undefined;
  /** As for `startDstack`. Benchmarks leave it out. */
  readonly quickStart?: boolean;
}

/**
 * Performs the steps of an operator: compute the KMS's measurement and register it, start the KMS, compare, bootstrap,
 * finish, pin that KMS in the application's compose file, register the application, start the guest agent. A KMS that
 * has root keys from an earlier run keeps them. `say` gets a line before each step that takes time, `log` (a
 * descriptor) the output of the processes.
 */
export async function bringUp(
  workspace: Workspace,
  say: (line: string) => void,
  log: number | 'inherit' = 'inherit',
  { withAgent = true, onboard = false, quickStart = false }: BringUpOptions = {},
): Promise<RunningSystem> {
  const { paths, chain } = workspace;
  const processes: DstackProcess[] = chain === undefined ? [] : [chain.node];
  const start = (name: string, command: string, config: string, turn?: Promise<void>): DstackProcess => {
    const process = startDstack(name, [command, '--config', config], log, workspace.directory, quickStart, turn);
    processes.push(process);
    return process;
  };
  const stop = async (): Promise<void> => {
    await Promise.all(processes.map((process) => process.stop()));
  };
  try {
    const computed = await computeKmsMeasurement(workspace);
    const allow = async (own: Application | null): Promise<void> =>
      chain === undefined ? writePolicy(workspace, computed, own) : chain.register(workspace, computed, own);
    const register = async (): Promise<Application> => {
      const own = writeApplication(workspace, builtInPin(workspace));
      await allow(own);
      return own;
    };
    let app = hasRootKeys(workspace.directory) ? await register() : null;
    if (app === null) await allow(null);
    say('starting the KMS …');
    const kms = start('KMS', 'kms', paths.kmsConfig);
    let giveTurn = (): void => undefined;
    const turn = new Promise<void>((resolve) => (giveTurn = resolve));
    const startAgent = (): DstackProcess | null =>
      withAgent ? start('guest agent', 'agent', paths.agentConfig, turn) : null;
    const early = quickStart ? startAgent() : null;
    if (app === null) {
      if (!onboard) say('making its root keys …');
      await (onboard ? awaitOnboarding(workspace, kms, say) : bootstrap(workspace, kms, computed));
      app = await register();
    }
    await kmsUp(workspace, kms);
    if (withAgent) warnOfLeakedPin(workspace, say);
    if (withAgent) say('starting the guest agent …');
    giveTurn();
    const agent = early ?? startAgent();
    const [system] = await Promise.all([describeSystem(workspace, app), agent && agentUp(workspace, agent)]);
    writeExpectFile(workspace, [app], [storedPin(workspace)]);
    writeFileSync(paths.system, JSON.stringify(system, null, 2));
    // The policy file gets those applications from the manifest.
    return { system, processes, stop, register: (other) => allow(chain === undefined ? app : other) };
  } catch (error) {
    await stop();
    throw error;
  }
}

function storedPin({ paths }: Workspace): string {
  return existsSync(paths.compose) ? String(valueAt(readSettings(paths.compose), 'key_provider_id')) : '';
}

/** The built-in application keeps a leaked pin until its user removes its file, so that a start edits no policy unasked. */
export function builtInPin(workspace: Workspace): string {
  const stored = storedPin(workspace);
  return hasLeaked(developmentRoots(workspace.directory), stored) ? stored : caPublicKey(workspace);
}

export function warnOfLeakedPin(workspace: Workspace, say: (line: string) => void): void {
  const step = `remove ${workspace.paths.compose}, and start dstack dev again`;
  const warning = leakedPinWarning(developmentRoots(workspace.directory), storedPin(workspace), step);
  if (warning !== null) say(`warning: the built-in application ${warning}.`);
}

async function kmsUp(workspace: Workspace, kms: DstackProcess): Promise<void> {
  await opened(kms, { host: '127.0.0.1', port: workspace.kmsPort });
  await answered(kms, () => {
    // A starting KMS may renew its root certificate.
    copyFileSync(systemRoot(workspace).certificate, kmsCaOf(workspace));
    const client = tlsClient(`https://localhost:${workspace.kmsPort}`, kmsCaOf(workspace), null);
    return client.get('/prpc/GetMeta').finally(() => client.close());
  });
}

export async function describeSystem(
  workspace: Workspace,
  app: Application,
  kmsUrl = `https://localhost:${workspace.kmsPort}`,
): Promise<System> {
  const { directory, platform, gpus, paths } = workspace;
  const kmsCa = kmsCaOf(workspace);
  const kms = tlsClient(kmsUrl, kmsCa, null);
  const response = ok(await kms.post('/prpc/GetTempCaCert?json', {})).json();
  const meta = ok(await kms.post('/prpc/GetMeta?json', {})).json();
  await kms.close();
  writeFileSync(serverCaFile(workspace), String(meta['server_ca']));
  const tempCa = { cert: String(response['temp_ca_cert']), key: String(response['temp_ca_key']) };
  return {
    directory,
    agentSocket: paths.agentSocket,
    tappdSocket: paths.tappdSocket,
    agentUrl: `https://127.0.0.1:${workspace.agentPort}`,
    kmsUrl,
    kmsCa,
    kmsRoot: caPublicKey(workspace),
    osImage: imageOf(workspace).osImageHash,
    platform,
    gpus,
    verification: {
      roots: [
        ...MACHINE_KINDS[platform].roots.map((key) => paths.rootCa[key]),
        ...(gpus > 0 ? Object.values(paths.gpuRoots) : []),
      ],
      collateral: paths.collateral,
      knownMeasurements: join(directory, 'images.json'),
      gcpPcr0: [hex(developmentGcpPcr0())],
      gcpProjects: [DEVELOPMENT_GCP_PROJECT],
    },
    ...app,
    policyFile: paths.policy,
    chainUrl: workspace.chain?.node.url,
    kmsKeys: paths.keys,
    clients: await writeClients(workspace, app, tempCa, systemRoot(workspace)),
  };
}

export async function agentUp({ paths }: Workspace, agent: DstackProcess): Promise<void> {
  await opened(agent, { path: paths.agentSocket });
  const refusal = await refusalOf(paths, agent);
  if (refusal === null) return;
  if (refusal.kmsCode === 'MEASUREMENT_NOT_FOUND') throw new Error(refusal.text);
  // Other failures may pass.
  const client = unixClient(paths.agentSocket);
  await answered(agent, () => client.post('/Info', {}));
  await client.close();
}

/** Writes the policy of an operator: the KMS by its computed measurement, the applications by id and compose hash. */
export async function writePolicy(
  workspace: Workspace,
  kms: KmsMeasurement | null,
  own: Application | null,
): Promise<void> {
  const registered = generatedPolicy(workspace, kms, own);
  const { policy } = workspace.paths;
  const update = async (): Promise<void> => updateSettings(workspace.directory, policy, registered);
  // The quick start runs `dstack policy` right after a save.
  await (existsSync(policy) ? withEditLock(policy, update) : update());
}

/** The policy without its user's edits. @param own null until the KMS has its root, which it makes only without applications */
export function generatedPolicy(workspace: Workspace, kms: KmsMeasurement | null, own: Application | null): Settings {
  const { otherApp, declared } = OTHER_APPS;
  const image = imageOf(workspace);
  const listed = (...hashes: readonly string[]): object => ({
    composeHashes: [...new Set(hashes.map((hash) => image.composeHash ?? hash))],
    allowAnyDevice: true,
    ...(DEFAULT_PLATFORMS.includes(workspace.platform) ? {} : { platforms: [workspace.platform] }),
  });
  // Every version that ever ran stays listed here, so that one which the user removed does not come back as new.
  const versions = new Map(own === null ? [] : [[own.appId, [own.composeHash]]]);
  for (const { appId, composeHashes } of Object.values(readManifest(workspace.directory).applications ?? {}))
    versions.set(appId, [...(versions.get(appId) ?? []), ...composeHashes]);
  const apps = {
    ...Object.fromEntries([...versions].map(([appId, hashes]) => [appId, listed(...hashes)])),
    [otherApp.appId]: listed(otherApp.composeHash),
    [declared.appId]: { ...listed(declared.composeHash), declaredKeys: ['declared-key'] },
  };
  return {
    osImages: [...new Set([kms?.osImageHash ?? image.osImageHash, image.osImageHash])],
    // `dstack fleet` lists the machines of a fleet.
    ...(kms === null ? {} : { kms: { mrAggregated: [kms.mrAggregated], allowAnyDevice: true } }),
    apps: own === null ? {} : apps,
  };
}
