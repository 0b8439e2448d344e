import { existsSync } from 'node:fs';
import { isAbsolute, resolve } from 'node:path';
import { loadConfigFile } from './load-file.ts';
import { isTable, mergeDocuments } from './merge.ts';

/** The merged configuration files, not checked yet. */
export interface ConfigDocument {
  /** The files that were read, first to last; later ones win key by key. */
  readonly files: readonly string[];
  readonly value: Readonly<Record<string, unknown>>;
  /** Errors in the text that change no setting. */
  readonly errors: readonly string[];
}

/** Outcome of reading the configuration again. Has names of keys only, as some values are secrets. */
export interface ConfigNews {
  /** Keys that differ from those at process start, and need a new one. */
  readonly needRestart: readonly string[];
  /** Why the configuration would not start; null when it would. */
  readonly problem: string | null;
}

/**
 * Reads those of `defaults` that exist, then `file`. With `file`, nothing is read from the working directory, which
 * may be that of a development system.
 * @throws ConfigError CONFIG_UNREADABLE, CONFIG_MALFORMED
 */
export function readConfigFiles(file: string | null, defaults: readonly string[]): ConfigDocument {
  const others = defaults.filter((path) => file === null || (isAbsolute(path) && path !== resolve(file)));
  const files = [...others.filter((candidate) => existsSync(candidate)), ...(file === null ? [] : [file])];
  const errors: string[] = [];
  const documents = files.map((path) => loadConfigFile(path, (error) => errors.push(error)));
  return { files, errors, value: documents.reduce<Record<string, unknown>>(mergeDocuments, {}) };
}

/** Name of a document in errors: its last file. */
export function sourceOf({ files }: ConfigDocument): string {
  return files.at(-1) ?? 'built-in configuration';
}

/**
 * Dotted keys whose values differ, e.g. `core.auth_api.type`. A table that only one side has counts with every key in
 * it.
 */
export function changedKeys(before: unknown, after: unknown, path = ''): readonly string[] {
  if (isTable(before) || isTable(after)) {
    const [old, now] = [before, after].map((side) => (isTable(side) ? side : {})) as [
      Record<string, unknown>,
      Record<string, unknown>,
    ];
    return [...new Set([...Object.keys(old), ...Object.keys(now)])].flatMap((key) =>
      changedKeys(old[key], now[key], path === '' ? key : `${path}.${key}`),
    );
  }
  return JSON.stringify(before) === JSON.stringify(after) ? [] : [path];
}
