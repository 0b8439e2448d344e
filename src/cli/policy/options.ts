// The options that the policy commands share, and the policies that they name.
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDatabaseUrl, readDatabaseUrl } from '../../policy-service/database/database-url.js';
import { printable } from '../../lib/encoding/printable.js';
import { orNull } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import {
  type DevelopmentSystem,
  inDevelopmentShell,
  nearestFleetFile,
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
 * A shell of `dstack dev` keeps its own policy, but only where fleet.toml names no other.
 */
export function withFleetPolicy<Options extends PolicyOptions>(options: Options): Options {
  const isNamed = options.policy !== undefined || (options.copy ?? []).length > 0;
  if (isNamed) return options;
  assertOnePolicy();
  if (inDevelopmentShell() || !existsSync(FLEET_FILE)) return options;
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
  assertOnePolicy();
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

/** A revocation must not end in the practice policy, and a command that is meant for practice must not reach production. */
function assertOnePolicy(): void {
  const fleetFile = inDevelopmentShell() ? nearestFleetFile() : null;
  if (fleetFile === null) return;
  const system = shellSystem();
  const practice = system && (databaseOf(system) ?? system.policyFile);
  const places = policiesIn(fleetFile);
  if (practice !== null && places.length > 0 && places.every((place) => isSamePlace(place, practice))) return;
  throw usage(
    `--policy is missing, and this shell of \`dstack dev\` has another policy than ${printable(fleetFile)}, so neither was read or changed. Give --policy. For the policy that ${FLEET_FILE} names, you can also unset DSTACK_DEV_DIR, and run the command in that file's folder`,
  );
}

/** The result is empty for a missing or damaged fleet.toml, which must not hold up a revocation in a named policy. */
export const policiesIn = (fleetFile: string): string[] =>
  existsSync(fleetFile) ? (orNull(CommandError, () => readPolicyPlaces(fleetFile)) ?? []) : [];

function isSamePlace(one: string, other: string): boolean {
  return one === other || (existsSync(one) && existsSync(other) && realpathSync(one) === realpathSync(other));
}

/**
 * The file with the settings of the KMSs that read this policy: a fleet.toml that names it, or the configuration in its
 * folder of `dstack dev`. No other file counts, since simulated trust anchors would let anybody make evidence.
 */
export function kmsSettingsOf(place: string): string | null {
  const folder = isDatabaseUrl(place) ? (shellSystem()?.directory ?? '.') : dirname(place);
  const fleetFiles = [FLEET_FILE, join(folder, FLEET_FILE)];
  const ofFleet = fleetFiles.find((file) => policiesIn(file).some((named) => isSamePlace(named, place)));
  const isOfDevelopment = !isDatabaseUrl(place) && existsSync(join(folder, 'dstack-dev.json'));
  return ofFleet ?? (isOfDevelopment ? join(folder, 'kms.toml') : null);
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
export function pathsOf(options: PolicyOptions): readonly string[] {
  const places = placesOf(options);
  return options.policy === undefined ? places.map(announcedForDevelopment) : places;
}

/** The same without a word, for a command that has other uses of the places than to read or edit them. */
export function placesOf({ policy, copy = [] }: PolicyOptions): readonly string[] {
  for (const url of [policy ?? '', ...copy].filter(isDatabaseUrl)) readNamed('--policy', () => readDatabaseUrl(url));
  if (policy !== undefined) return [policy, ...copy];
  if (copy.length > 0) throw usage('--copy needs --policy');
  const system = selectedSystem('--policy');
  if (system.chainUrl !== undefined)
    throw usage(
      'this development system has its policy on a chain, not in a file. For production, give --policy <file>',
    );
  return [databaseOf(system) ?? system.policyFile];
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
