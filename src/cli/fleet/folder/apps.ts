// apps.json records applications and their versions. Only the policy says which versions are allowed. The files of
// a workload's version are in apps/<name>/<hash>, and those for building an enclave in apps/<name>.
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { PLATFORMS } from '../../../attestation/tee-variant.ts';
import { type AppCompose, parseAppCompose } from '../../../guest-agent/app-compose.ts';
import { hexText } from '../../../lib/config/values.ts';
import { decodeExactText } from '../../../lib/encoding/text.ts';
import { packageFolder } from '../../../lib/files/build-version.ts';
import { keep, keepJson, parseKeptJson, readKept } from '../../shared/fleet-folder/disk.ts';
import type { Folder } from '../../shared/fleet-folder/paths.ts';
import { readPrevious } from '../../shared/project/manifest.ts';
import { APP_COMPOSE, plainHex, readExpectIn } from '../../shared/project/project.ts';
import { readSettings } from '../../shared/project/settings.ts';
import { siteOf } from '../../shared/project/site.ts';
import { shortHash } from '../apps/version-name.ts';

/** `after` is the number of the last change before the request, so that only a later cancellation ends it. */
const requestSchema = z.object({ to: z.enum(['allow', 'revoke']), after: z.int() });

const versionSchema = z.object({
  /** A version that dstack-node 0.8 has recorded has its files in apps/<name>/<number>. */
  number: z.int().min(1).optional(),
  composeHash: hexText(32),
  osImages: z.array(hexText(32)).readonly(),
  platforms: z.array(z.enum(PLATFORMS)).readonly(),
  gcpProjects: z.array(z.string()).readonly().nullable(),
  /** The epoch and the public k256 key of the root that it pins. */
  rootEpoch: z.int().min(0),
  root: z.string(),
  wasAllowed: z.boolean(),
  /** null once the policy has what was asked for. */
  request: requestSchema.nullable(),
  /** The last request that the policy has had was a revocation. */
  isRevoked: z.boolean().optional(),
});

const hashes = z.array(hexText(32)).readonly();

const appSchema = z
  .object({
    id: hexText(20),
    versions: z.array(versionSchema).readonly(),
    /**
     * While the revocation of all versions is asked for: its `after`, and the versions that were asked for since.
     * dstack-node 0.8 has recorded the last number before those in their place.
     */
    revocation: z
      .union([z.object({ after: z.int(), kept: hashes }), z.object({ after: z.int(), upTo: z.int() })])
      .nullable(),
    /** The requests to revoke versions that this folder has not made. */
    otherRevocations: z
      .array(z.object({ composeHash: hexText(32), after: z.int() }))
      .readonly()
      .default([]),
  })
  .transform(({ revocation, ...app }) => {
    if (revocation === null || 'kept' in revocation) return { ...app, revocation };
    const kept: readonly string[] = app.versions.flatMap(({ number = 0, composeHash }) =>
      number > revocation.upTo ? [composeHash] : [],
    );
    return { ...app, revocation: { after: revocation.after, kept } };
  });

export type Version = Readonly<z.infer<typeof versionSchema>>;
export type VersionKey = Pick<Version, 'number' | 'composeHash'>;
export type App = Readonly<z.infer<typeof appSchema>>;

const recordFile = ({ directory }: Folder): string => join(directory, 'apps.json');
export const appFolder = ({ directory }: Folder, name: string): string => join(directory, 'apps', name);
export const versionFolder = (fleet: Folder, name: string, { number, composeHash }: VersionKey): string =>
  join(appFolder(fleet, name), String(number ?? shortHash(composeHash)));

export const newApp = (id: string): App => ({ id, versions: [], revocation: null, otherRevocations: [] });

const recordSchema = z.object({ apps: z.record(z.string(), appSchema) });

/** A command asks for the records dozens of times, and checks their text only when it has changed. */
let lastRead: { readonly text: string; readonly apps: ReadonlyMap<string, App> } | undefined;

/** By name. @throws CommandError USAGE */
export function readApps(fleet: Folder): ReadonlyMap<string, App> {
  const path = recordFile(fleet);
  if (!existsSync(path)) return new Map();
  const text = readKept(path);
  if (lastRead?.text !== text)
    lastRead = { text, apps: new Map(Object.entries(parseKeptJson(path, text, recordSchema).apps)) };
  return lastRead.apps;
}

/** The app-compose.json of a workload's version; null if the folder has none, as for an enclave. */
export function readManifestOf(fleet: Folder, name: string, version: VersionKey): Uint8Array | null {
  const path = join(versionFolder(fleet, name, version), APP_COMPOSE);
  return existsSync(path) ? Buffer.from(readKept(path, decodeExactText)) : null;
}

/** The app-compose.json files that the folder has of the application with this id. */
export function composeFilesOfApp(fleet: Folder, appId: string): AppCompose[] {
  return [...readApps(fleet)]
    .flatMap(([name, { id, versions }]) =>
      id === appId ? versions.map((one) => readManifestOf(fleet, name, one)) : [],
    )
    .flatMap((bytes) => (bytes === null ? [] : [parseAppCompose(bytes)]));
}

/** The OS images that the dstack-app.toml beside this Compose file names. */
export const osImagesBeside = (composeFile: string): readonly string[] =>
  readSettings(dirname(composeFile)).production.os_images ?? [];

/** Adds these records, or replaces those with their names, all at once. */
export function saveApps(fleet: Folder, apps: Iterable<readonly [string, App]>): Promise<void> {
  return keepJson(recordFile(fleet), { apps: Object.fromEntries([...readApps(fleet), ...apps]) });
}

/**
 * Lets `fill` write a version's files into an empty folder, and keeps them if `isNew` says so. They then replace that
 * version's folder, which a killed command may have left.
 */
export async function draftVersion<Draft extends VersionKey>(
  fleet: Folder,
  name: string,
  fill: (folder: string) => Promise<Draft>,
  isNew: (draft: Draft) => boolean,
): Promise<Draft> {
  await mkdir(appFolder(fleet, name), { recursive: true });
  const folder = await mkdtemp(join(appFolder(fleet, name), '.draft-'));
  try {
    const draft = await fill(folder);
    if (!isNew(draft)) return draft;
    await rm(versionFolder(fleet, name, draft), { recursive: true, force: true });
    await rename(folder, versionFolder(fleet, name, draft));
    return draft;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** The id under which `dstack init` has described this Compose file for production; null if it has not. */
export function productionIdBeside(composeFile: string): string | null {
  const folder = dirname(composeFile);
  const expected = readExpectIn(folder);
  const isProduction = siteOf(readPrevious(folder), expected) === 'production';
  return isProduction && expected.appId !== undefined ? plainHex(expected.appId) : null;
}

const enclaveTemplate = (name: string): string => readKept(join(packageFolder(), 'deploy/nitro', name));

/**
 * Writes the files from which an enclave is built, unless they exist. In agent.toml it then sets only these values, so
 * that the operator's edits stay. Returns true if it has changed that file.
 */
export async function writeEnclaveFiles(
  fleet: Folder,
  name: string,
  values: Readonly<Record<string, string | readonly string[]>>,
): Promise<boolean> {
  const at = (file: string): string => join(appFolder(fleet, name), file);
  if (!existsSync(at('Containerfile'))) await keep(at('Containerfile'), enclaveTemplate('Containerfile'));
  if (!existsSync(at('start'))) await keep(at('start'), enclaveTemplate('start'), 0o755);
  const before = existsSync(at('agent.toml')) ? readKept(at('agent.toml')) : '';
  const text = Object.entries(values).reduce(
    (all, [key, value]) =>
      all.replace(new RegExp(`^[ \\t]*${key}[ \\t]*=\\s*(\\[[^\\]]*\\]|.*)`, 'm'), `${key} = ${JSON.stringify(value)}`),
    before || enclaveTemplate('agent.toml'),
  );
  if (text !== before) await keep(at('agent.toml'), text);
  return text !== before;
}
