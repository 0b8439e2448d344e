import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { initCommandFor } from '../shared/project/development-advice.ts';
import { composeInside } from '../shared/compose/docker-compose.ts';
import { pinsOfProject } from '../shared/project/outputs.ts';
import { APP_COMPOSE, EXPECT, firstAppId } from '../shared/project/project.ts';
import { readComposeFile } from '../shared/project/read-application.ts';
import { SETTINGS } from '../shared/project/settings.ts';
import { policyNamesRoot } from '../shared/project/site.ts';
import { shellWord } from '../shell-word.ts';
import { mergeDocuments } from '../../lib/config/merge.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import type { Engine } from './containers/engine.ts';
import { readManifest, replaceFile, writeManifest } from '../shared/development/folder.ts';
import { updateSettings } from './generated-files.ts';
import { developmentRoots, hasLeaked, leakedPinWarning, rootToPin } from '../shared/development/roots.ts';
import { publishedId, sharedIdWarnings, otherApplications } from './shared-ids.ts';
import { agentConfig, type Application, keysFileOf, type Workspace } from './workspace.ts';

/** An application of `--compose`, with a guest agent of its own. */
export interface ComposeApplication extends Application {
  /** The user's file, as a real path. */
  readonly file: string;
  readonly name: string;
  readonly folder: string;
  readonly agentSocket: string;
  readonly tappdSocket: string;
  /** With `--up`: opens sealed files, as the boot flow of a guest does. No container gets it. */
  readonly bootSocket: string;
  /** With `--up`: the agent writes it once it has keys. */
  readonly keysFile: string;
  readonly agentUrl: string;
  readonly compose: AppCompose;
  /** Name of the Compose project of `--up`. */
  readonly composeProject: string;
}

type Say = (line: string) => void;

/**
 * Writes the files of the agent for the present content of `file`. A file that was run before keeps its id.
 * @param engine runs the application's containers, with `--up`
 * @param say is told of an id that two applications have, and of a leaked root
 */
export function deploy(
  workspace: Workspace,
  file: string,
  agentPort: number,
  engine?: Engine,
  say?: Say,
): ComposeApplication {
  const { directory } = workspace;
  const compose = readPinned(workspace, file, say);
  const { name, appId } = record(directory, file, compose, say);
  const folder = join(directory, 'apps', name);
  const sockets = { agentSocket: join(folder, 'dstack.sock'), tappdSocket: join(folder, 'tappd.sock') };
  const paths = { ...workspace.paths, ...sockets, compose: join(folder, APP_COMPOSE) };
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  replaceFile(paths.compose, compose.text, 0o644);
  // Never the name of a project that the user started, whose containers `--remove-orphans` would remove.
  const composeProject = `dstack-dev-${name.toLowerCase()}-${hex(sha256(folder)).slice(0, 6)}`;
  const config = agentConfig({ ...workspace, agentPort, paths }, appId);
  const ofBoot = { bootSocket: join(folder, 'boot.sock'), keysFile: keysFileOf(paths) };
  const ofGuest = engine && {
    default: {
      core: {
        docker_socket: engine.socket,
        simulator: { compose_project: composeProject, upstream_release: '0.6.4' },
        // Each boot asks the KMS, although the last one has left a file.
        provisioning: { source: 'kms', write_keys_file: true },
      },
    },
    sockets: [{ address: `unix:${ofBoot.bootSocket}`, mode: '0600', methods: ['OpenSealedEnv'] }],
  };
  updateSettings(directory, join(folder, 'dstack.toml'), mergeDocuments(config, ofGuest ?? {}), 0o600);
  const agentUrl = `${engine === undefined ? 'https' : 'http'}://127.0.0.1:${agentPort}`;
  const composeHash = hex(compose.hash);
  return { file, name, folder, appId, composeHash, agentUrl, ...sockets, ...ofBoot, compose, composeProject };
}

/** Reads an application's file, and gives a Docker Compose file its pin. @throws Error unless it pins this KMS */
function readPinned(workspace: Workspace, file: string, say?: Say): AppCompose {
  const roots = developmentRoots(workspace.directory);
  const isDockerCompose = !file.endsWith('.json');
  const compose = readComposeFile(file, (docker) => rootToPin(roots, pinsOfProject(dirname(file), docker))?.pin ?? '');
  if (compose.keyProvider !== 'kms' && isDockerCompose)
    throw new Error(
      `${SETTINGS} beside ${file} names the key provider "${compose.keyProvider}", and only "kms" is simulated`,
    );
  const pin = hex(compose.keyProviderId);
  const isOwnRoot = roots.all.some((root) => root.pin === pin) || policyNamesRoot(workspace.paths.policy, pin);
  if (compose.keyProvider !== 'kms' || !isOwnRoot) {
    const served = roots.all.findLast(({ epoch }) => epoch <= roots.servedEpoch);
    throw new Error(
      `${file} does not pin this KMS: give --compose the Docker Compose file, or set key_provider to "kms" and key_provider_id to ${served?.pin}`,
    );
  }
  // The user types this in another terminal, which may be in another folder.
  const where = `in ${shellWord(process.cwd())}, with a shell of this system`;
  const rewrite = isDockerCompose ? '' : `run \`${initCommandFor(dirname(file))}\` ${where}, and `;
  const warning = leakedPinWarning(roots, pin, `${rewrite}start dstack dev again`);
  const pinsInFiles = isDockerCompose ? pinsOfProject(dirname(file), composeInside(compose.text)) : [];
  if (warning !== null) say?.(`warning: ${file} ${warning}.`);
  else if (pinsInFiles.some((one) => hasLeaked(roots, one)))
    say?.(
      `${file} runs with the pin of the root after the leak, and so with new keys. Its ${APP_COMPOSE} still pins a leaked root: run \`dstack init --force\` with your usual options.`,
    );
  return compose;
}

function record(directory: string, file: string, compose: AppCompose, say?: Say): { name: string; appId: string } {
  const manifest = readManifest(directory);
  const { applications = {} } = manifest;
  const published = publishedId(file, compose.name);
  let known = applications[file] ?? {
    name: folderName(compose.name, Object.values(applications)),
    appId: published ?? firstAppId(hex(compose.hash)),
    composeHashes: [],
  };
  const others = otherApplications(directory, manifest, file, compose);
  // Only a file that shares its id takes a later one from `dstack init`. Any other keeps its keys and its data.
  const chosen = others.some(({ appId }) => appId === known.appId) ? published : null;
  if (chosen !== null && chosen !== known.appId) {
    say?.(
      `${known.name} no longer shares the application id ${known.appId}. It takes that of its ${EXPECT}, and gets other keys.`,
    );
    known = { ...known, appId: chosen, composeHashes: [] };
  } else if (published !== null && published !== known.appId) {
    say?.(
      `${known.name} keeps the id ${known.appId}, with its keys and data. Its ${EXPECT} has ${published}. If a peer names that id, start a new system with another --dir.`,
    );
  }
  for (const warning of sharedIdWarnings(file, compose, known.appId, others)) say?.(warning);
  const composeHashes = [...new Set([...known.composeHashes, hex(compose.hash)])];
  writeManifest(directory, { ...manifest, applications: { ...applications, [file]: { ...known, composeHashes } } });
  return known;
}

/** Short, because the path of a socket has at most 107 bytes. */
function folderName(wanted: string, others: readonly { readonly name: string }[]): string {
  const taken = new Set(others.map(({ name }) => name));
  const base = wanted.replaceAll(/[^\w-]/g, '-').slice(0, 24) || 'app';
  let name = base;
  for (let n = 2; taken.has(name); n++) name = `${base}-${n}`;
  return name;
}
