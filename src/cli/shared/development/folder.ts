import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { loadConfigFile, parseConfig } from '../../../lib/config/load-file.ts';

/** The folder of the KMS's root keys. */
export const KEYS = 'kms-keys';
const MANIFEST = 'dstack-dev.json';
/** Version 1 has no manifest. */
const VERSION = 2;
/** A folder with only these counts as empty. */
const PLACEHOLDERS = new Set(['.gitignore', '.gitkeep', 'lost+found']);

const manifestSchema = z.object({
  version: z.literal(VERSION),
  /** Keys derive from the id, so it outlives changes of the compose file, as a deployed application's does. */
  appId: z.string().optional(),
  /** SHA-256 of the root certificates as they were written, and of what they follow from. */
  roots: z.string().optional(),
  /** Those of `--compose`, by the path of their file, with every version that was run. */
  applications: z
    .record(z.string(), z.object({ name: z.string(), appId: z.string(), composeHashes: z.array(z.string()) }))
    .optional(),
  /** By relative path, the settings last generated. Where a file differs from them, its user has edited it. */
  settings: z.record(z.string(), z.record(z.string(), z.unknown())),
  /** The same for files that are replaced whole: SHA-256 of the content. */
  hashes: z.record(z.string(), z.string()),
});

/** Marks a folder as made by `dstack dev`, and records what was generated in it. */
export type Manifest = z.infer<typeof manifestSchema>;

/**
 * Creates a development folder, or brings one of an earlier version up to date.
 * @throws Error, before anything is written, for a folder with other files or of a later version
 */
export function openFolder(directory: string): void {
  if (existsSync(join(directory, MANIFEST))) return void readManifest(directory);
  const names = existsSync(directory) ? readdirSync(directory).filter((name) => !PLACEHOLDERS.has(name)) : [];
  if (names.length > 0 && !isVersion1(directory, names))
    throw new Error(
      `${directory} is not empty and was not made by \`dstack dev\` (it has ${JSON.stringify(names[0])}); nothing was changed. Give --dir a new or empty folder`,
    );
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  writeManifest(directory, { version: VERSION, appId: version1AppId(directory), settings: {}, hashes: {} });
}

export function readManifest(directory: string): Manifest {
  const path = join(directory, MANIFEST);
  const found = parseConfig(z.looseObject({ version: z.int() }), loadConfigFile(path), path);
  if (found.version > VERSION)
    throw new Error(
      `${directory} has format version ${found.version}, and this dstack reads up to ${VERSION}: upgrade it, or give --dir another folder`,
    );
  return parseConfig(manifestSchema, found, path);
}

export function writeManifest(directory: string, manifest: Manifest): void {
  // The agent's settings contain the seed.
  replaceFile(join(directory, MANIFEST), JSON.stringify(manifest, null, 2), 0o600);
}

/** Replaces a file atomically. A symbolic link stays one. */
export function replaceFile(path: string, content: string, mode: number): void {
  const target = existsSync(path) ? realpathSync(path) : path;
  const temporary = `${target}.${process.pid}.new`;
  try {
    writeFileSync(temporary, content, { mode, flush: true });
    renameSync(temporary, target);
  } finally {
    rmSync(temporary, { force: true });
  }
}

/** Version 1 made these three before anything else. */
function isVersion1(directory: string, names: readonly string[]): boolean {
  return (
    ['agent', 'clients', 'seed'].every((name) => names.includes(name)) &&
    /^[0-9a-f]{64}\s*$/i.test(readFileSync(join(directory, 'seed'), 'latin1'))
  );
}

function version1AppId(directory: string): string | undefined {
  const path = join(directory, 'system.json');
  return existsSync(path) ? parseConfig(z.object({ appId: z.string() }), loadConfigFile(path), path).appId : undefined;
}
