import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.ts';
import { type AgentConfig, DEFAULT_CONFIG_FILES, parseAgentConfig } from '../../guest-agent/config/agent-config.ts';
import { MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { readConfigFiles, sourceOf } from '../../lib/config/config-files.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { type AppCompose, ENCLAVE_COMPOSE } from '../../guest-agent/app-compose.ts';
import { NO_SYS_CONFIG, type SysConfig } from '../../client/sys-config.ts';
import { SILENT } from '../../lib/log/log.ts';
import { readRootPin } from '../../client/root-pin.ts';
import { proxyRoute, defaultRoute } from '../../http/client/route.ts';
import type { OpenTransport } from '../../http/client/transport.ts';
import { kmsUrlsOf } from '../../guest-agent/provisioning/agent-keys.ts';
import { pinOf } from '../../guest-agent/provisioning/key-source.ts';
import { readCompose, readSysConfig } from '../../guest-agent/provisioning/machine-files.ts';
import { siteServices } from '../../guest-agent/provisioning/site-services.ts';
import { trustRoots } from '../../verifier/config/trust.ts';
import { type CommandIo, readInput } from '../command-io.ts';
import { developmentRoots, rootToPin } from '../shared/development/roots.ts';
import { type DevelopmentSystem, developmentSystem } from '../shared/development/system-file.ts';
import { rootOf } from '../root-option.ts';
import type { OnlineOptions } from '../shared-options.ts';
import type { OnlinePlaces } from '../online-sources.ts';
import { readNamed } from '../run-command.ts';
import { shellWord } from '../shell-word.ts';
import { pinMistake } from '../../app/agent/start-checks.ts';
import { type AgentRehearsal, rehearseAgent } from '../config/rehearse-agent.ts';
import { failure, type Finding, notChecked } from './finding.ts';

export interface DoctorOptions extends OnlineOptions {
  readonly report?: string;
  readonly endpoint?: string;
  readonly config?: string;
  readonly dev?: boolean;
  readonly kmsUrl: readonly string[];
  readonly rootCa?: string;
  readonly root: readonly string[];
  readonly collateral?: string;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** The files that this machine's agent reads, with its defaults where one is missing or unusable. */
interface MachineFiles {
  readonly config: AgentConfig;
  readonly compose: AppCompose;
  readonly sys: SysConfig;
  /** SubjectPublicKeyInfo of the KMS root; null when nothing here pins one. */
  readonly pin: Uint8Array | null;
  readonly row: ConfigurationRow;
}

/** The endpoints to try, and the trust anchors to verify them with. */
export interface Settings extends MachineFiles {
  /** undefined for the usual socket. */
  readonly endpoint: string | undefined;
  /** Starts the development system that is examined, in backticks; null for any other machine. */
  readonly developmentCommand: string | null;
  /** The socket of that system's agent. */
  readonly developmentSocket: string | null;
  readonly kmsUrls: readonly string[];
  /** Files of trust anchors that replace the vendors'. */
  readonly roots: readonly Uint8Array[];
  readonly rootFiles: readonly string[];
  /** File or directory that replaces the network; null for the network. */
  readonly collateral: string | null;
  readonly places: OnlinePlaces;
  readonly route: OpenTransport | undefined;
}

/** An option wins over the development system, and that over the agent's files. @throws CommandError USAGE */
export async function readSettings(options: DoctorOptions, environment: Environment, io: CommandIo): Promise<Settings> {
  checkOptions(options);
  const isDevelopment =
    options.dev === true || (options.config === undefined && Boolean(environment['DSTACK_DEV_DIR']));
  const system = isDevelopment ? developmentSystem() : null;
  const files = system === null ? await machineFiles(options.config ?? null) : developmentFiles(system);
  const { core, internal } = files.config;
  const site = siteServices(core, files.sys, SILENT);
  const rootCa = options.rootCa === undefined ? null : await rootOf(options.rootCa, io);
  // The KMS of a development system runs on TDX, whatever its applications run on.
  const simulatedRoots = system && [...system.verification.roots, join(system.directory, 'tdx-root.pem')];
  const configuredRoots = simulatedRoots ?? usableRoots(files.config);
  const namesService =
    options.pccs.length + options.certificateHost.length > 0 || options.amdKds !== DEFAULT_AMD_KDS_URL;
  const rootFiles = [...new Set(or(options.root, configuredRoots))];
  const socket = internal?.address.kind === 'unix' ? internal.address.path : undefined;
  return {
    ...files,
    developmentCommand: system === null ? null : startCommand(system),
    developmentSocket: system?.agentSocket ?? null,
    rootFiles,
    // Without a setting, the SDK also looks where other OS images have the socket.
    endpoint: options.endpoint || system?.agentSocket || (socket === '/var/run/dstack.sock' ? undefined : socket),
    kmsUrls: or(options.kmsUrl, system === null ? usedKmsUrls(files) : (system.kmsUrls ?? [system.kmsUrl])),
    pin: rootCa === null ? files.pin : readNamed('--root-ca', () => readRootPin(rootCa)),
    roots: await Promise.all(rootFiles.map((path) => readInput(path, io, MAX_ROOT_BYTES))),
    collateral: options.collateral ?? (namesService ? null : (system?.verification.collateral ?? core.collateralFile)),
    places: {
      pccsUrls: or(options.pccs, site.pccsUrls),
      amdKdsUrl: options.amdKds === DEFAULT_AMD_KDS_URL ? site.amdKdsUrl : options.amdKds,
      certificateHosts: [...core.certificateHosts, ...options.certificateHost],
    },
    route: core.proxy === null ? defaultRoute(environment) : proxyRoute(core.proxy, environment),
  };
}

/** Without its Compose files, the system would serve another application, which has other keys. */
function startCommand({ directory, applications }: DevelopmentSystem): string {
  const files = applications.map(({ file }) => ` --compose ${shellWord(file)}`);
  return `\`dstack dev --dir ${shellWord(directory)}${files.join('')}\``;
}

function usableRoots({ core }: AgentConfig): readonly string[] {
  try {
    trustRoots(core.rootCa, SILENT, true);
    return Object.values(core.rootCa).filter((path) => path !== null);
  } catch {
    // The row of the configuration names the file.
    return [];
  }
}

/** Hosts name their KMS to every guest, also to one whose keys come from elsewhere. */
function usedKmsUrls(files: MachineFiles): readonly string[] {
  return files.compose.keyProvider === 'kms' ? kmsUrlsOf(files) : [];
}

function or(given: readonly string[], otherwise: readonly string[]): readonly string[] {
  return given.length > 0 ? given : otherwise;
}

function checkOptions({ kmsUrl, endpoint = '', config, report }: DoctorOptions): void {
  const usage = (message: string): Error => new CommandError('USAGE', message);
  if (kmsUrl.some((url) => URL.parse(url)?.protocol !== 'https:')) throw usage('--kms-url is not an https URL');
  if (/^https?:\/\//.test(endpoint) && !URL.canParse(endpoint)) throw usage('--endpoint is not a URL');
  if (config !== undefined && !existsSync(config)) throw usage(`there is no file ${config}`);
  if (report !== undefined && !existsSync(dirname(report)))
    throw usage(`there is no folder ${dirname(report)} for the report`);
}

function defaults(): Omit<MachineFiles, 'row'> {
  return { config: parseAgentConfig({}, 'defaults'), compose: ENCLAVE_COMPOSE, sys: NO_SYS_CONFIG, pin: null };
}

function developmentFiles(system: DevelopmentSystem): MachineFiles {
  const finding: Finding = { subject: 'configuration', status: 'ok', says: 'that of `dstack dev`', isPublic: true };
  return {
    ...defaults(),
    pin: readRootPin(rootToPin(developmentRoots(system.directory))?.pin ?? system.kmsRoot),
    row: () => finding,
  };
}

async function machineFiles(file: string | null): Promise<MachineFiles> {
  let found = defaults();
  try {
    const document = readConfigFiles(file, DEFAULT_CONFIG_FILES);
    const config = parseAgentConfig(document.value, sourceOf(document));
    found = { ...found, config };
    const { sysConfigFile, composeFile } = config.core;
    if (existsSync(sysConfigFile)) found = { ...found, sys: readSysConfig(config) };
    if (existsSync(composeFile)) found = { ...found, compose: readCompose(config, () => {}) };
    const read = [...document.files, ...[sysConfigFile, composeFile].filter((path) => existsSync(path))];
    if (read.length === 0)
      return { ...found, row: () => notChecked('configuration', "none of the agent's files is here") };
    const pin = found.compose.keyProvider === 'kms' ? pinOf(found) : null;
    const row = rehearsedRow(await rehearseAgent(config, document), read, file);
    // No KMS is to blame for a pin that is no key.
    return { ...found, pin: pinMistake(pin) === null ? pin : null, row };
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return { ...found, row: () => configurationFailure(error, file) };
  }
}

/** The row depends on the agent, because one that runs has passed its own checks. */
type ConfigurationRow = (agent: Finding) => Finding;

/** @param file as given in --config */
function configurationFailure(error: ConfigError, file: string | null): Finding {
  const operand = file === null ? '' : ` ${shellWord(file)}`;
  const remedy = `Correct the file, or run as the agent's user. \`dstack config check agent${operand}\` lists every mistake.`;
  return failure('configuration', error, remedy);
}

/** Describes the findings of `dstack config check agent` in the files that were `read`. */
function rehearsedRow(
  { problems, mistakes, pinMistake: ofPin, notes }: AgentRehearsal,
  read: readonly string[],
  file: string | null,
): ConfigurationRow {
  const line = (parts: readonly string[]): string => parts.join('; ').replaceAll(/\n\s*/g, '; ');
  const obstacles = ofPin === null ? problems : [...problems, ofPin];
  return (agent) => {
    // This process may have another user or other mounts than the agent, so it does not overrule one that has started.
    const isRefuted = agent.status !== 'failed' || (agent.code === 'NOT_READY' && ofPin === null);
    if (obstacles.length > 0 && !isRefuted)
      return configurationFailure(new ConfigError('CONFIG_INVALID', line([...obstacles, ...mistakes])), file);
    const doubts =
      obstacles.length === 0
        ? mistakes
        : [`the agent runs, but one that this user started here would not work: ${line(obstacles)}`, ...mistakes];
    const says = line([`read ${read.join(', ')}`, ...doubts, ...notes]);
    return { subject: 'configuration', status: doubts.length + notes.length === 0 ? 'ok' : 'warning', says };
  };
}
