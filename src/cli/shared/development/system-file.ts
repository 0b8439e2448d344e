import { existsSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { PLATFORMS } from '../../../attestation/tee-variant.ts';
import { loadConfigFile } from '../../../lib/config/load-file.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { printable } from '../../../lib/encoding/printable.ts';
import { shellWord } from '../../shell-word.ts';

/** What other commands use of the `system.json` of `dstack dev`. */
const systemFile = z.object({
  directory: z.string(),
  agentSocket: z.string(),
  appId: z.string().optional(),
  kmsUrl: z.string(),
  kmsUrls: z.array(z.string()).optional(),
  kmsRoot: z.string(),
  policyFile: z.string(),
  chainUrl: z.string().optional(),
  osImage: z.string(),
  /** A stored file may lack it. */
  platform: z.enum(PLATFORMS).optional(),
  gpus: z.int(),
  verification: z.object({
    roots: z.array(z.string()),
    collateral: z.string(),
    knownMeasurements: z.string(),
    gcpPcr0: z.array(z.string()),
    /** A stored file may lack it. */
    gcpProjects: z.array(z.string()).optional(),
  }),
  applications: z
    .array(z.object({ file: z.string(), appId: z.string(), agentSocket: z.string().optional() }))
    .default([]),
});

export type DevelopmentSystem = z.infer<typeof systemFile>;

export const usualDirectory = (): string => join(homedir(), '.dstack-dev');

export const inDevelopmentShell = (): boolean => Boolean(process.env['DSTACK_DEV_DIR']);

/** The development system of this shell, else the usual one. @throws CommandError USAGE */
export function developmentSystem(): DevelopmentSystem {
  const directory = process.env['DSTACK_DEV_DIR'] || usualDirectory();
  const path = join(directory, 'system.json');
  const { data } = systemFile.safeParse(existsSync(path) ? loadConfigFile(path) : null);
  if (data !== undefined) return data;
  throw new CommandError('USAGE', `there is no development system in ${directory}: start it with \`dstack dev\``);
}

/** The same in place of a missing option, but only in a shell that was set up for it. @throws CommandError USAGE */
export function selectedSystem(option: string): DevelopmentSystem {
  if (inDevelopmentShell()) return developmentSystem();
  throw new CommandError('USAGE', `${option} is missing. To use \`dstack dev\` instead, run: eval "$(dstack dev env)"`);
}

export function visibleSystem(): DevelopmentSystem | null {
  try {
    return developmentSystem();
  } catch {
    return null;
  }
}

/** For advice: null outside a shell of `dstack dev`, and if its system is gone. */
export const shellSystem = (): DevelopmentSystem | null => (inDevelopmentShell() ? visibleSystem() : null);

/** The fleet.toml of this folder, or else of the nearest folder above it. Whoever works there may mean that fleet. */
export function nearestFleetFile(folder: string = process.cwd()): string | null {
  const file = join(folder, 'fleet.toml');
  if (existsSync(file)) return file;
  return dirname(folder) === folder ? null : nearestFleetFile(dirname(folder));
}

/** The configuration of this shell's KMS. Says so, lest somebody take it for production. @throws CommandError USAGE */
export function borrowKmsConfig(): string {
  const { directory } = selectedSystem('--config');
  const fleetFile = nearestFleetFile();
  if (fleetFile !== null && realpathSync(dirname(fleetFile)) !== realpathSync(directory))
    throw new CommandError(
      'USAGE',
      `--config is missing, and this shell of \`dstack dev\` has another KMS than ${printable(fleetFile)}, so neither was asked. Name the one that you mean`,
    );
  if (existsSync(join(directory, 'disks')))
    throw new CommandError(
      'USAGE',
      'this shell has a fleet: run `dstack fleet status`, or see "Administer one replica" in docs/guides/run-a-kms.md',
    );
  const path = join(directory, 'kms.toml');
  process.stderr.write(`Using the KMS of dstack dev: ${printable(path)}\n`);
  return path;
}

/** The options that name its KMS, for a command in a message. */
export const kmsOptionsOf = ({ kmsUrl, directory }: DevelopmentSystem): string =>
  `-k ${shellWord(kmsUrl)} --root-ca ${shellWord(join(directory, 'kms-keys', 'root-ca.crt'))}`;
