// The options that the policy commands share, and the policies that they name.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDatabaseUrl, readDatabaseUrl } from '../../policy-service/database/database-url.js';
import { printable } from '../../lib/encoding/printable.js';
import { CommandError } from '../../lib/errors/command-error.js';
import {
  type DevelopmentSystem,
  inDevelopmentShell,
  selectedSystem,
  shellSystem,
} from '../shared/development/system-file.js';
import { readPolicyPlaces } from '../shared/fleet-file/policy-places.js';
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

/** The same for a command that needs a database. Of the development systems, only a practice fleet can have one. */
export function withFleetDatabase<Options extends { readonly policy?: string }>(
  options: Options,
): Options & { readonly policy: string } {
  if (options.policy !== undefined) return { ...options, policy: options.policy };
  const system = shellSystem();
  const practice = system && databaseOf(system);
  if (practice) return { ...options, policy: announcedForDevelopment(practice) };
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
  const system = selectedSystem('--policy');
  if (system.chainUrl !== undefined)
    throw usage(
      'this development system has its policy on a chain, not in a file. For production, give --policy <file>',
    );
  return [announcedForDevelopment(databaseOf(system) ?? system.policyFile)];
}

/** A practice fleet leaves its policy file unused once its fleet.toml names a database. */
function databaseOf({ directory }: DevelopmentSystem): string | undefined {
  const file = join(directory, FLEET_FILE);
  return existsSync(file) ? readPolicyPlaces(file).find(isDatabaseUrl) : undefined;
}

function announcedForDevelopment(place: string): string {
  process.stderr.write(
    `Using the DEVELOPMENT policy of dstack dev: ${printable(place)}\n` +
      'Production is neither read nor changed. For production, repeat this command with --policy <file>.\n',
  );
  return place;
}

export const usage = (message: string): CommandError => new CommandError('USAGE', message);
