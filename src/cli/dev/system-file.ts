import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { loadConfigFile } from '../../lib/config/load-file.js';
import { CommandError } from '../../lib/errors/command-error.js';

/** What other commands use of the `system.json` of `dstack dev`. */
const systemFile = z.object({
  directory: z.string(),
  agentSocket: z.string(),
  kmsUrl: z.string(),
  kmsRoot: z.string(),
  policyFile: z.string(),
  chainUrl: z.string().optional(),
  osImage: z.string(),
  gpus: z.int(),
  verification: z.object({
    roots: z.array(z.string()),
    collateral: z.string(),
    knownMeasurements: z.string(),
    gcpPcr0: z.array(z.string()),
  }),
  applications: z.array(z.object({ file: z.string(), appId: z.string() })).default([]),
});

export type DevelopmentSystem = z.infer<typeof systemFile>;

/** The development system of this shell, else the usual one. @throws CommandError USAGE */
export function developmentSystem(): DevelopmentSystem {
  const directory = process.env['DSTACK_DEV_DIR'] || join(homedir(), '.dstack-dev');
  const path = join(directory, 'system.json');
  const { data } = systemFile.safeParse(existsSync(path) ? loadConfigFile(path) : null);
  if (data !== undefined) return data;
  throw new CommandError('USAGE', `there is no development system in ${directory}: start it with \`dstack dev\``);
}

/** The same in place of a missing option, but only in a shell that was set up for it. @throws CommandError USAGE */
export function selectedSystem(option: string): DevelopmentSystem {
  if (process.env['DSTACK_DEV_DIR']) return developmentSystem();
  throw new CommandError('USAGE', `${option} is missing. To use \`dstack dev\` instead, run: eval "$(dstack dev env)"`);
}
