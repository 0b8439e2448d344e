// The options that the policy commands share, and the policy that they name.
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDatabaseUrl, readDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { orNull } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import {
  type DevelopmentSystem,
  inDevelopmentShell,
  nearestFleetFile,
  selectedSystem,
  shellSystem,
} from '../shared/development/system-file.ts';
import { readPolicyPlace } from '../shared/fleet-file/policy-places.ts';
import type { NewKeysOptions } from '../shared-options.ts';
import { readNamed } from '../run-command.ts';
import type { PlatformOptions } from './platforms.ts';

/** Hex is in lower case, without 0x. */
export interface PolicyOptions extends PlatformOptions, NewKeysOptions {
  readonly policy?: string;
  readonly appId?: string;
  readonly composeHash?: string;
  readonly osImage?: readonly string[];
  readonly device?: readonly string[];
  readonly rootEpoch?: number;
  readonly dryRun?: boolean;
  readonly json: boolean;
}

export const FLEET_FILE = 'fleet.toml';

/**
 * Beside fleet.toml, fills in a missing --policy with the policy that the file names.
 * A shell of `dstack dev` keeps its own policy, but only where fleet.toml names no other.
 */
export function withFleetPolicy<Options extends PolicyOptions>(options: Options): Options {
  if (options.policy !== undefined) return options;
  assertOnePolicy();
  if (inDevelopmentShell() || !existsSync(FLEET_FILE)) return options;
  const policy = policyOfFleet();
  announce(policy);
  return { ...options, policy };
}

/** The same for a command that needs a database. Of the development systems, only a practice fleet can have one. */
export function withFleetDatabase<Options extends { readonly policy?: string }>(
  options: Options,
): Options & { readonly policy: string } {
  if (options.policy !== undefined) return { ...options, policy: options.policy };
  assertOnePolicy();
  const system = shellSystem();
  const practice = system && databaseOf(system);
  if (practice) return { ...options, policy: announcedForDevelopment(practice) };
  if (!existsSync(FLEET_FILE))
    throw usage(`--policy is missing. Give the URL of the database, or run this command beside ${FLEET_FILE}`);
  const policy = policyOfFleet();
  if (!isDatabaseUrl(policy))
    throw usage(`--policy is missing, and the policy in ${FLEET_FILE} is no database. Give the URL of the database`);
  announce(policy);
  return { ...options, policy };
}

/** A revocation must not end in the practice policy, and a command that is meant for practice must not reach production. */
function assertOnePolicy(): void {
  const fleetFile = inDevelopmentShell() ? nearestFleetFile() : null;
  if (fleetFile === null) return;
  const system = shellSystem();
  const practice = system && (databaseOf(system) ?? system.policyFile);
  if (practice !== null && namesPolicy(fleetFile, practice)) return;
  throw usage(
    `--policy is missing, and this shell of \`dstack dev\` has another policy than ${printable(fleetFile)}, so neither was read or changed. Give --policy. For the policy that ${FLEET_FILE} names, you can also unset DSTACK_DEV_DIR, and run the command in that file's folder`,
  );
}

/** The result is null for a missing or damaged fleet.toml too, which must not hold up a revocation in a named policy. */
export const policyIn = (fleetFile: string): string | null =>
  existsSync(fleetFile) ? orNull(CommandError, () => readPolicyPlace(fleetFile)) : null;

function namesPolicy(fleetFile: string, place: string): boolean {
  const named = policyIn(fleetFile);
  return named !== null && isSamePlace(named, place);
}

function isSamePlace(one: string, other: string): boolean {
  return one === other || (existsSync(one) && existsSync(other) && realpathSync(one) === realpathSync(other));
}

/**
 * The file with the settings of the KMSs that read this policy: a fleet.toml that names it, or the configuration in its
 * folder of `dstack dev`. No other file counts, since simulated trust anchors would let anybody make evidence.
 */
export function kmsSettingsOf(place: string): string | null {
  const isOfDevelopment = !isDatabaseUrl(place) && existsSync(join(dirname(place), 'dstack-dev.json'));
  return fleetFileOf(place) ?? (isOfDevelopment ? join(dirname(place), 'kms.toml') : null);
}

/** The fleet.toml that names this policy, in the current folder or in that of the policy. */
export function fleetFileOf(place: string): string | null {
  const folder = isDatabaseUrl(place) ? (shellSystem()?.directory ?? '.') : dirname(place);
  return [FLEET_FILE, join(folder, FLEET_FILE)].find((file) => namesPolicy(file, place)) ?? null;
}

function policyOfFleet(): string {
  const place = readPolicyPlace(FLEET_FILE);
  if (place !== null) return place;
  throw usage(`--policy is missing, and ${FLEET_FILE} names no policy. For a policy on a chain, use \`dstack chain\``);
}

function announce(place: string): void {
  process.stderr.write(`Using the policy of ${FLEET_FILE}: ${printable(place)}\n`);
}

/** Says when it takes the development policy, lest somebody believe that a revocation has reached production. */
export function announcedPlace(options: PolicyOptions): string {
  const place = placeOf(options);
  return options.policy === undefined ? announcedForDevelopment(place) : place;
}

/** The same without a word, for a command that has other uses of the place than to read or edit it. */
export function placeOf({ policy }: PolicyOptions): string {
  if (policy !== undefined && isDatabaseUrl(policy)) readNamed('--policy', () => readDatabaseUrl(policy));
  if (policy !== undefined) return policy;
  const system = selectedSystem('--policy');
  if (system.chainUrl !== undefined)
    throw usage(
      'this development system has its policy on a chain, not in a file. For production, give --policy <file>',
    );
  return databaseOf(system) ?? system.policyFile;
}

/** A practice fleet leaves its policy file unused once its fleet.toml names a database. */
function databaseOf({ directory }: DevelopmentSystem): string | undefined {
  const file = join(directory, FLEET_FILE);
  const place = existsSync(file) ? readPolicyPlace(file) : null;
  return place !== null && isDatabaseUrl(place) ? place : undefined;
}

function announcedForDevelopment(place: string): string {
  process.stderr.write(
    `Using the DEVELOPMENT policy of dstack dev: ${printable(place)}\n` +
      'Production is neither read nor changed. For production, repeat this command with --policy <file>.\n',
  );
  return place;
}

export const usage = (message: string): CommandError => new CommandError('USAGE', message);
