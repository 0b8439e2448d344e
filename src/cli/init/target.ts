import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { sealsDisk } from '../../attestation/key-providers.ts';
import type { PlatformRules } from '../../attestation/platform-rules.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readRootPin } from '../../client/root-pin.ts';
import { type CommandIo, readInputText } from '../command-io.ts';
import { developmentRoots, rootToPin } from '../shared/development/roots.ts';
import {
  type DevelopmentSystem,
  developmentSystem,
  inDevelopmentShell,
  visibleSystem,
} from '../shared/development/system-file.ts';
import { readNamed } from '../run-command.ts';
import type { KeySource, Previous } from '../shared/project/manifest.ts';
import { isDevelopmentRoot, pinOf } from '../shared/project/site.ts';
import { isKeyInHex, SETTINGS, type Settings } from '../shared/project/settings.ts';

/** Where the application will run, as far as it is known. */
export interface Target extends KeySource {
  readonly isDevelopment: boolean;
  /** How the user named the KMS. */
  readonly label: string;
  /** The KMS is that of a development system, although the files are meant for production. */
  readonly isSimulated?: boolean;
  readonly osImages?: readonly string[] | undefined;
  readonly platformRules?: PlatformRules;
  readonly gpus?: number | undefined;
  readonly appId?: string | undefined;
}

export interface TargetOptions {
  readonly rootCa?: string;
  readonly production?: boolean;
}

/** @param earlier the file that is about to be replaced, and the pins in all files of its project */
export async function targetOf(
  file: string,
  { members, production }: Settings,
  earlier: { readonly previous: Previous | null; readonly projectPins: readonly string[] },
  options: TargetOptions,
  io: CommandIo,
): Promise<Target> {
  const { previous, projectPins } = earlier;
  const useDevelopment = options.rootCa === undefined && options.production !== true && inDevelopmentShell();
  const site = {
    osImages: production.os_images,
    platformRules: { platforms: production.platforms ?? null, gcpProjects: production.gcp_projects ?? null },
  };
  const keyProvider =
    members.key_provider ?? (useDevelopment || options.rootCa !== undefined ? 'kms' : keptProvider(previous));
  if (keyProvider !== 'kms') {
    if (options.rootCa !== undefined)
      throw new CommandError('USAGE', `--root-ca pins a KMS, but ${SETTINGS} has key_provider = "${keyProvider}"`);
    const label = `none; key_provider is ${keyProvider}`;
    return { keyProvider, kmsRoot: null, isDevelopment: false, label, ...site };
  }
  if (useDevelopment) {
    const system = developmentSystem();
    const root = rootToPin(developmentRoots(system.directory), [pinOf(previous) ?? '', ...projectPins]);
    return developmentTarget(file, system, root?.pin ?? system.kmsRoot);
  }

  const label = options.rootCa ?? production.root_ca;
  if (label === undefined)
    throw new CommandError(
      'USAGE',
      `--root-ca is missing, and ${SETTINGS} has no root_ca under [production]. To use \`dstack dev\` instead, run: eval "$(dstack dev env)"`,
    );
  const kmsRoot = await readRoot(label, options.rootCa === undefined ? `root_ca in ${SETTINGS}` : '--root-ca', io);
  const system = visibleSystem();
  if (system !== null && options.rootCa !== undefined && isDevelopmentRoot(kmsRoot))
    return { ...developmentTarget(file, system, kmsRoot), label: `${label}, which is that of dstack dev` };
  const isSimulated = isDevelopmentRoot(kmsRoot) || existsSync(join(dirname(label), '..', 'dstack-dev.json'));
  return { keyProvider, kmsRoot, isDevelopment: false, isSimulated, label, ...site };
}

/** Keeps a key provider that was written into the previous file by hand, if it holds the disk's key. */
function keptProvider(previous: Previous | null): string {
  if (previous === null || previous.lock.members.includes('key_provider')) return 'kms';
  return sealsDisk(previous.keyProvider) ? previous.keyProvider : 'kms';
}

function developmentTarget(file: string, system: DevelopmentSystem, kmsRoot: string): Target {
  const { osImage, platform, gpus, applications, verification } = system;
  const gcpProjects = (platform === 'gcp-tdx' && verification.gcpProjects) || null;
  const path = existsSync(file) ? realpathSync(file) : file;
  return {
    keyProvider: 'kms',
    kmsRoot,
    isDevelopment: true,
    label: 'that of dstack dev, since this shell has its env file; for production, add --production or --root-ca',
    osImages: [osImage],
    platformRules: { platforms: platform === undefined ? null : [platform], gcpProjects },
    gpus: gpus || undefined,
    appId: applications.find((application) => application.file === path)?.appId,
  };
}

async function readRoot(given: string, name: string, io: CommandIo): Promise<string> {
  const root = isKeyInHex(given) ? given : await readInputText(given, io);
  const remedy = "Give the KMS's CA certificate, or the `ca_pubkey` that Onboard shows as 'Public key of the CA'";
  if (/^(0x)?0[23][0-9a-f]{64}$/i.test(root.trim()))
    throw new CommandError('USAGE', `${name} is the root public key (k256_pubkey), not the key of the CA. ${remedy}`);
  if (/^(0x)?[0-9a-f]{64}$/i.test(root.trim()))
    throw new CommandError('USAGE', `${name} is a fingerprint or another hash, not the key of the CA. ${remedy}`);
  return hex(readNamed(name, () => readRootPin(root)));
}
