import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { providerOfCompose } from '../../../attestation/key-providers.ts';
import { allowedEntries, allowedNames, checkRules, hasRule } from '../../../lib/crypto/sealed-env/allowed-envs.ts';
import { isJsonObject, JsonFields } from '../../../lib/encoding/json-fields.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { decodeText } from '../../../lib/encoding/text.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readOrThrow, tryRead } from '../../../lib/errors/format-error.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import { MAX_COMPOSE_BYTES } from '../../../guest-agent/app-compose.ts';
import { readNamed } from '../../run-command.ts';
import { composeInside, type ComposeSource } from '../compose/docker-compose.ts';
import { CHOOSES_START } from '../compose/warnings/special-variables.ts';
import { APP_COMPOSE, LOCK } from './project.ts';
import type { Settings } from './settings.ts';

// An `app-compose.json` has three authors: the Compose file, the settings, and whoever edited the previous one.

export type Members = Readonly<Record<string, unknown>>;

const NO_MEMBERS: Members = {};
const DISK_MIGRATION = 'unsafe_allow_disk_migration';

const lockFile = z.object({
  members: z.array(z.string()),
  allowed_envs: z.array(z.string()),
  /** Only where the OS image in `expect.json` suggests otherwise, as when a rehearsal of production boots a simulated one. */
  production: z.boolean().optional(),
});

export type Lock = z.infer<typeof lockFile>;

/** The `app-compose.json` that is about to be replaced. */
export interface Previous {
  readonly bytes: Uint8Array;
  readonly members: Members;
  readonly keyProvider: string;
  /** Null if it has no Compose file that can be read. */
  readonly compose: ComposeSource | null;
  readonly lock: Lock;
}

export interface Manifest {
  readonly text: string;
  readonly members: Members;
  readonly allowedEnvs: readonly string[];
  /** Members and allowed names that only the previous file gave. */
  readonly kept: readonly string[];
  readonly lock: Lock;
}

/** @throws CommandError if the file is there but cannot be read, since its edits would be lost */
export function readPrevious(folder: string): Previous | null {
  const [path, lock] = [join(folder, APP_COMPOSE), join(folder, LOCK)];
  const bytes = existsSync(path) ? readWholeFileSync(path, MAX_COMPOSE_BYTES) : new Uint8Array();
  if (bytes.length === 0) return null;
  const unreadable = (reason: string): Error =>
    new CommandError('USAGE', `${path} ${reason}. Repair it to keep what it sets, or remove it`);
  const members = readOrThrow(() => readJson(bytes), unreadable);
  if (!isJsonObject(members)) throw unreadable('is no JSON object');
  if (!Array.isArray(members['allowed_envs'] ?? [])) throw unreadable('has an allowed_envs that is no list');
  const fields = new JsonFields(members, path, (detail) => new CommandError('USAGE', detail));
  return {
    bytes,
    members,
    keyProvider: providerOfCompose(fields),
    compose: composeInside(decodeText(bytes)),
    lock: existsSync(lock) ? readLock(lock) : { members: [], allowed_envs: [] },
  };
}

function readLock(path: string): Lock {
  const { data } = lockFile.safeParse(tryRead(() => readJson(readWholeFileSync(path, MAX_COMPOSE_BYTES))));
  if (data !== undefined) return data;
  throw new CommandError(
    'USAGE',
    `${path} is damaged. Restore it, or remove it; a setting that you took out since the last \`dstack init\` then stays in ${APP_COMPOSE}`,
  );
}

/** Where the keys come from. `kmsRoot` is the `ca_pubkey` of a KMS, and null for every other provider. */
export interface KeySource {
  readonly keyProvider: string;
  readonly kmsRoot: string | null;
}

/** @param salt replaces that of the previous file */
export function makeManifest(
  compose: ComposeSource,
  { members: settings }: Pick<Settings, 'members'>,
  previous: Previous | null,
  keys: KeySource,
  salt?: string,
): Manifest {
  const { allowed_envs: extraNames = [], unsafe_allow_disk_migration: migrates, ...set } = settings;
  const decided = { ...set, ...keyMembers(keys), ...(salt === undefined ? {} : { salt }) };
  const edits = previous === null ? [] : editedMembers(previous, keys).filter(([key]) => !(key in decided));
  // Anyone who may seal one of these chooses the machine's code, so only a setting allows them.
  const variables = compose.variables.filter((name) => !CHOOSES_START.test(name));
  const named = new Set([...variables, ...extraNames]);
  const keptNames = previous === null ? [] : editedNames(previous).filter((name) => !named.has(name));
  const allowedEnvs = mergedEntries(variables, [...extraNames, ...keptNames], previous);
  const members = withDiskMigration(
    { ...derivedMembers(compose), ...Object.fromEntries(edits), ...decided, allowed_envs: allowedEnvs },
    migrates,
  );
  const fromSettings = [...Object.keys(set), ...(migrates === undefined ? [] : [DISK_MIGRATION])];
  const lock = { members: fromSettings.toSorted(), allowed_envs: extraNames.toSorted() };
  return {
    text: canonicalJson(members),
    members,
    allowedEnvs,
    kept: [...edits.map(([key]) => key), ...keptNames],
    lock,
  };
}

function derivedMembers(compose: ComposeSource | null): Members {
  const { name, text } = compose ?? {};
  return { docker_compose_file: text, manifest_version: 2, name, public_tcbinfo: true, runner: 'docker-compose' };
}

/**
 * Sets or removes the one requirement that has a setting; undefined changes nothing. Guests read `requirements` only from
 * version 3 of the manifest on, so that version comes with the first requirement and goes with the last.
 */
function withDiskMigration(members: Members, isAllowed: boolean | undefined): Members {
  const { requirements, ...others } = members;
  const { [DISK_MIGRATION]: before, ...rest } = isJsonObject(requirements) ? requirements : NO_MEMBERS;
  if (isAllowed === true)
    return { ...others, manifest_version: '3', requirements: { ...rest, [DISK_MIGRATION]: true } };
  if (isAllowed === undefined || before === undefined) return members;
  return Object.keys(rest).length > 0 ? { ...others, requirements: rest } : { ...others, manifest_version: 2 };
}

/** Older guests and hosts read only the two switches. */
function keyMembers({ keyProvider, kmsRoot }: KeySource): Members {
  if (kmsRoot !== null) return { key_provider: 'kms', key_provider_id: kmsRoot, kms_enabled: true };
  return { key_provider: keyProvider, kms_enabled: false, local_key_provider_enabled: keyProvider === 'local' };
}

function editedMembers(previous: Previous, keys: KeySource): [string, unknown][] {
  const derived = derivedMembers(previous.compose);
  const replaced = new Set(['docker_compose_file', 'allowed_envs', ...previous.lock.members]);
  if (previous.keyProvider !== keys.keyProvider) replaced.add('key_provider_id').add('local_key_provider_enabled');
  // That runner would never start the Compose file.
  if (previous.members['runner'] === 'bash') replaced.add('runner').add('bash_script');
  // A guest takes null for absent, and upstream's Python SDK leaves it out of the hash.
  return Object.entries(withDiskMigration(previous.members, replaced.has(DISK_MIGRATION) ? false : undefined)).filter(
    ([key, value]) => value !== null && !replaced.has(key) && !isDeepStrictEqual(value, derived[key]),
  );
}

function editedNames({ members, compose, lock }: Previous): string[] {
  const explained = new Set([...(compose?.variables ?? []), ...lock.allowed_envs]);
  return allowedEntries(members['allowed_envs']).filter((entry) => !explained.has(entry));
}

/**
 * A guest that knows no rules would allow any value for a bare name, so none is added beside a rule. A pair that the
 * previous file has stays, and with it the compose hash.
 */
function mergedEntries(variables: readonly string[], given: readonly string[], previous: Previous | null): string[] {
  readNamed('allowed_envs', () => checkRules(given));
  const before = allowedEntries(previous?.members['allowed_envs']);
  const ruled = new Set(allowedNames(given.filter(hasRule)));
  for (const name of allowedNames(before.filter(hasRule))) if (before.includes(name)) ruled.delete(name);
  return [...new Set([...variables.filter((name) => !ruled.has(name)), ...given])].toSorted();
}

/** Compact, with sorted keys and no final newline: the form that `getComposeHash` of upstream's SDKs hashes. */
function canonicalJson(members: Members): string {
  return JSON.stringify(members, (key, value: unknown) => {
    if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER)
      throw new CommandError('USAGE', `${key} in ${APP_COMPOSE} is too large a number to be kept exactly`);
    if (!isJsonObject(value)) return value;
    return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)));
  });
}
