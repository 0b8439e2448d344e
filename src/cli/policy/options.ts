// The options that the policy commands share, and the policies that they name.
import { existsSync } from 'node:fs';
import { isDatabaseUrl, readDatabaseUrl } from '../../kms/policy/database/database-url.js';
import { printable } from '../../lib/encoding/printable.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { inDevelopmentShell, selectedSystem, shellSystem } from '../dev/system-file.js';
import { readPolicyPlaces } from '../fleet/policy-places.js';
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

const FLEET_FILE = 'fleet.toml';

/**
 * Beside fleet.toml, fills in a missing --policy with the policy that the file names, and its further files as copies.
 * A shell of `dstack dev` keeps its own policy, so that a command which is meant for practice does not reach production.
 */
export function withFleetPolicy<Options extends PolicyOptions>(options: Options): Options {
  const isNamed = options.policy !== undefined || (options.copy ?? []).length > 0;
  if (isNamed || !existsSync(FLEET_FILE) || shellSystem() !== null) return options;
  if (inDevelopmentShell())
    throw usage(
      `--policy is missing, and the development system of this shell is gone. For the policy that ${FLEET_FILE} names, unset DSTACK_DEV_DIR`,
    );
  const places = policiesOfFleet();
  announce(places);
  const [policy, ...copy] = places;
  return { ...options, policy, copy };
}

/** The same for a command that needs a database, which no development system has. */
export function withFleetDatabase<Options extends { readonly policy?: string }>(
  options: Options,
): Options & { readonly policy: string } {
  if (options.policy !== undefined) return { ...options, policy: options.policy };
  if (!existsSync(FLEET_FILE))
    throw usage(`--policy is missing. Give the URL of the database, or run this command beside ${FLEET_FILE}`);
  const [policy, ...others] = policiesOfFleet();
  if (!isDatabaseUrl(policy) || others.length > 0)
    throw usage(`--policy is missing, and the policy in ${FLEET_FILE} is no database. Give the URL of the database`);
  announce([policy]);
  return { ...options, policy };
}

function policiesOfFleet(): [string, ...string[]] {
  const [first, ...others] = readPolicyPlaces(FLEET_FILE);
  if (first !== undefined) return [first, ...others];
  throw usage(`--policy is missing, and ${FLEET_FILE} names no policy. For a policy on a chain, use \`dstack chain\``);
}

function announce(places: readonly string[]): void {
  process.stderr.write(`Using the policy of ${FLEET_FILE}: ${printable(places.join(' and '))}\n`);
}

/** Says when it takes the development policy, lest somebody believe that a revocation has reached production. */
export function pathsOf({ policy, copy = [] }: PolicyOptions): readonly string[] {
  for (const url of [policy ?? '', ...copy].filter(isDatabaseUrl)) readNamed('--policy', () => readDatabaseUrl(url));
  if (policy !== undefined) return [policy, ...copy];
  if (copy.length > 0) throw usage('--copy needs --policy');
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
