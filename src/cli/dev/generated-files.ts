import { createHash } from 'node:crypto';
import { constants, copyFileSync, existsSync, readFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { loadConfigFile } from '../../lib/config/load-file.ts';
import { isTable } from '../../lib/config/merge.ts';
import { MAX_COMPOSE_BYTES } from '../../lib/encoding/compose-limits.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { readManifest, replaceFile, writeManifest } from '../shared/development/folder.ts';
import { isSame, mergeEdits, type Settings, valueAt } from './merge-edits.ts';

/** Keys whose values follow from the options of a start or from the KMS's root, besides paths. */
const DERIVED_KEYS = new Set(['port', 'machine', 'gpus', 'kms_urls', 'vm_config', 'key_provider_id']);

/**
 * Writes `generated` to a TOML or JSON file of a development folder, keeping its user's edits. A file in which no value
 * changes is not touched.
 * @throws Error for a file that cannot be parsed, which stays as it is
 */
export function updateSettings(directory: string, path: string, generated: Settings, mode = 0o644): void {
  const manifest = readManifest(directory);
  const name = relative(directory, path);
  if (existsSync(path)) {
    const found = readSettings(path);
    const base = manifest.settings[name] ?? assumedBase(directory, generated, found);
    const merged = mergeEdits(base, generated, found) as Settings;
    if (!isSame(merged, found)) rewrite(path, found, withNextRevision(merged), mode);
  } else replaceFile(path, format(path, generated), mode);
  if (!isSame(manifest.settings[name], generated))
    writeManifest(directory, { ...manifest, settings: { ...manifest.settings, [name]: generated } });
}

/** Only the policy of a practice fleet has a revision. */
function withNextRevision(settings: Settings): Settings {
  const { revision } = settings;
  return typeof revision === 'number' ? { ...settings, revision: revision + 1 } : settings;
}

/** Replaces a file of a development folder whole, unless its user has edited it. */
export function updateFile(directory: string, path: string, content: string): void {
  const manifest = readManifest(directory);
  const name = relative(directory, path);
  const recorded = manifest.hashes[name];
  const isKnown = recorded !== undefined && existsSync(path);
  if (isKnown && (hashOf(path) !== recorded || readFileSync(path, 'utf8') === content)) return;
  replaceFile(path, content, 0o644);
  writeManifest(directory, { ...manifest, hashes: { ...manifest.hashes, [name]: hashOf(path) } });
}

/** Relative paths of the files that differ from what was generated. */
export function editedFiles(directory: string): string[] {
  const { settings, hashes } = readManifest(directory);
  return Object.keys({ ...settings, ...hashes }).filter((name) => {
    const path = join(directory, name);
    if (!existsSync(path)) return false;
    return name in hashes ? hashOf(path) !== hashes[name] : !isSame(readSettings(path), settings[name]);
  });
}

export function readSettings(path: string): Settings {
  try {
    const settings = loadConfigFile(
      path,
      undefined,
      basename(path) === 'app-compose.json' ? MAX_COMPOSE_BYTES : undefined,
    );
    if (isTable(settings)) return settings;
    throw new Error(`${path} is not a JSON object`);
  } catch (error) {
    // oxlint-disable-next-line preserve-caught-error -- the message quotes it
    throw new Error(`${messageChain(error)}. Correct the file, or delete it to get a new one`);
  }
}

/** Version 1 did not record what it generated. Derived values count as generated, all other differences as edits. */
function assumedBase(directory: string, generated: Settings, found: Settings): Settings {
  const entries = Object.entries(generated).map(([key, value]) => {
    const stored = valueAt(found, [key]);
    if (isTable(value) && isTable(stored)) return [key, assumedBase(directory, value, stored)];
    // The folder may have been moved.
    const isOwnPath = String(value).includes(directory) && basename(String(value)) === basename(String(stored));
    return [key, isOwnPath || DERIVED_KEYS.has(key) ? stored : undefined];
  });
  return Object.fromEntries(entries) as Settings;
}

/** Where the user's comments or layout cannot be kept, the file is first copied to `<name>.<n>.bak`. */
function rewrite(path: string, found: Settings, wanted: Settings, mode: number): void {
  const text = readFileSync(path, 'utf8');
  const patched = path.endsWith('.toml') ? patchToml(text, wanted) : null;
  if (patched === null && text.trim() !== format(path, found).trim()) {
    let n = 1;
    while (existsSync(`${path}.${n}.bak`)) n++;
    copyFileSync(path, `${path}.${n}.bak`, constants.COPYFILE_EXCL);
  }
  replaceFile(path, patched ?? format(path, wanted), mode);
}

const format = (path: string, settings: Settings): string =>
  path.endsWith('.toml') ? stringify(settings) : JSON.stringify(settings, null, 2);

const hashOf = (path: string): string => createHash('sha256').update(readFileSync(path)).digest('hex');

/**
 * Makes TOML hold `wanted` by changing only the lines of the values that differ, so that comments and layout stay.
 * @returns null unless each of them is a `key = value` line below its `[table]`
 */
function patchToml(text: string, wanted: Settings): string | null {
  const lines = text.split(/\r?\n/);
  try {
    patchTable(lines, [], parse(text), wanted);
    const patched = lines.join(text.includes('\r\n') ? '\r\n' : '\n');
    return isSame(parse(patched), wanted) ? patched : null;
  } catch {
    return null;
  }
}

function patchTable(lines: string[], path: readonly string[], found: unknown, wanted: Settings): void {
  for (const key of Object.keys({ ...(isTable(found) ? found : {}), ...wanted })) {
    const [before, after] = [valueAt(found, [key]), wanted[key]];
    if (isTable(after)) patchTable(lines, [...path, key], before, after);
    else if (!isSame(before, after)) setLine(lines, `[${path.join('.')}]`, key, after);
  }
}

function setLine(lines: string[], header: string, key: string, value: unknown): void {
  const assignment = value === undefined ? '' : stringify({ [key]: value }).trim();
  const start = lines.findIndex((line) => line.trim().startsWith(header));
  if (start === -1) return void lines.push(header, assignment, '');
  for (const [at, line] of [...lines.entries()].slice(start + 1)) {
    if (line.trim().startsWith('[')) break;
    if (line.split('=')[0]?.trim() !== key) continue;
    const comment = /^(?:"(?:[^"\\]|\\.)*"|'[^']*'|[^"'#])*(#.*)$/.exec(line)?.[1] ?? '';
    const changed = `${assignment} ${comment}`.trim();
    return void lines.splice(at, 1, ...(changed === '' ? [] : [changed]));
  }
  lines.splice(start + 1, 0, assignment);
}
