// The options that the policy commands share, and the policies that they name.
import { existsSync } from 'node:fs';
import { isDatabaseUrl, readDatabaseUrl } from '../../kms/policy/database/database-url.js';
import { printable } from '../../lib/encoding/printable.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { selectedSystem, shellSystem } from '../dev/system-file.js';
import { readNamed } from '../run-command.js';
import type { PlatformOptions } from './platforms.js';

/** Hex is in lower case, without 0x. */
export interface PolicyOptions extends PlatformOptions {
  readonly policy?: string;
  readonly copy?: readonly string[];
  readonly appId?: string;
  readonly composeHash?: string;
  readonly osImage?: readonly string[];
  readonly device?: readonly string[];
  readonly rootEpoch?: number;
  readonly dryRun?: boolean;
  readonly json: boolean;
}

/** Says when it takes the development policy, lest somebody believe that a revocation has reached production. */
export function pathsOf({ policy, copy = [] }: PolicyOptions): readonly string[] {
  for (const url of [policy ?? '', ...copy].filter(isDatabaseUrl)) readNamed('--policy', () => readDatabaseUrl(url));
  if (policy !== undefined) return [policy, ...copy];
  if (copy.length > 0) throw usage('--copy needs --policy');
  if (existsSync('fleet.toml') && shellSystem() === null)
    throw usage('--policy is missing. For the fleet of this folder, give the value of `policy` in fleet.toml');
  const { policyFile, chainUrl } = selectedSystem('--policy');
  if (chainUrl !== undefined)
    throw usage(
      'this development system has its policy on a chain, not in a file. For production, give --policy <file>',
    );
  process.stderr.write(
    `Using the DEVELOPMENT policy of dstack dev: ${printable(policyFile)}\n` +
      'Production is neither read nor changed. For production, repeat this command with --policy <file>.\n',
  );
  return [policyFile];
}

export const usage = (message: string): CommandError => new CommandError('USAGE', message);
