import type { DuplicateKey } from '../encoding/json.ts';
import { messageChain } from '../errors/base.ts';
import { PolicyError, PolicyWentBack } from '../errors/policy-error.ts';
import { versionOf } from '../files/bounded-file.ts';
import { replacementCheck } from '../files/replaced-file.ts';
import { statNamingStalls } from '../files/stalling-stat.ts';
import type { Log } from '../log/log.ts';
import { NotJson, OversizedFile, readJsonFile } from './json-file.ts';
import { WRITE_MS } from './write-in-place.ts';

/** Milliseconds between two reminders that a file cannot be used. */
const REMIND_MS = 60_000;
/** Problems named in one log line. */
const MAX_PROBLEMS = 16;

/** Changed lines named in one log line. */
const MAX_CHANGES = 32;
const MAX_CHANGE_LENGTH = 256;

/** Content of a file, in parts that are read independently. A part that could not be read is null. */
export type Parts = Readonly<Record<string, object | null>>;

export interface Format<T extends Parts> {
  /** Name of the file in the log. */
  readonly name: string;
  /** Every part null. */
  readonly nothing: T;
  /**
   * Reads the parts. `problems` lists everything malformed with its path in the file, also inside parts that were read.
   * `warnings` lists what is valid but may not be meant.
   * @param conflicts keys that the file has twice, with different values
   */
  understand(
    json: unknown,
    conflicts?: readonly DuplicateKey[],
  ): { readonly parts: T; readonly problems: readonly string[]; readonly warnings?: readonly string[] };
  /** Every setting of the parts, one line each, for the log of changes. */
  lines(parts: T): Iterable<string>;
  /** Leaves out entries whose lines `other` has too, so that a comparison need not make those lines. */
  withoutShared?(parts: T, other: T): T;
}

/** The lines that only one of two contents has. A line that it has twice is named twice. */
export function linesChanged<T extends Parts>(
  format: Format<T>,
  before: T,
  after: T,
): { readonly added: readonly string[]; readonly removed: readonly string[] } {
  const linesOf = (parts: T, other: T): string[] => [...format.lines(format.withoutShared?.(parts, other) ?? parts)];
  const [old, now] = [linesOf(before, after), linesOf(after, before)];
  const [inOld, inNow] = [new Set(old), new Set(now)];
  return { added: now.filter((line) => !inOld.has(line)), removed: old.filter((line) => !inNow.has(line)) };
}

/** What happened to a file since somebody last asked. */
export interface FileNews {
  /** Changed entries, `+` or `-` first. */
  readonly changes: readonly string[];
  /** Why the file, or a part of it, cannot be used; null when all is well. */
  readonly problem: string | null;
}

/** Why a file, or a whole part of it, cannot be used. Anybody may learn this. */
export type FileFault = 'unreadable' | 'not-json' | 'malformed' | 'went-back';

export interface WatchedFileOptions {
  readonly path: string;
  readonly log: Pick<Log, 'info' | 'warn'>;
  /** Monotonic clock, milliseconds. */
  readonly now: () => number;
}

/**
 * A JSON file that an operator edits while the service runs, checked for changes before every decision. New content is
 * active at once, and a part that cannot be read allows nothing. Only a file that is gone or is no JSON gets `WRITE_MS`
 * to be completed, counted from when its earlier content was last seen. So its owner calls `check` every `LOOK_MS`.
 */
export class WatchedJsonFile<T extends Parts> {
  readonly #options: WatchedFileOptions;
  readonly #format: Format<T>;
  readonly #assertNotReplaced: () => void;
  /** Version of the content last read; null forces another read. */
  #version: string | null = null;
  /** Of the content last understood, lower-case hex. */
  #sha256 = '';
  /** Parts as the file has them now. */
  #present: T;
  /** The last valid version of each part, only for the log of changes. */
  #last: T;
  /** `#last` as it was when `news` was last called. */
  #told: T;
  #problem: PolicyError | null = null;
  /** When the file last had the content of `#present`. */
  #seenAt = -Infinity;
  /** Since when a part is null. */
  #missingSince: number | null = null;
  #remindAt = 0;
  /** Keys that the file has twice with one value. They change no meaning, but the checkers refuse them. */
  #repetitions: readonly string[] = [];
  #warnings: ReadonlySet<string> = new Set();

  constructor(options: WatchedFileOptions, format: Format<T>) {
    this.#options = options;
    this.#format = format;
    this.#assertNotReplaced = replacementCheck(options.path);
    this.#present = format.nothing;
    this.#last = format.nothing;
    this.#told = format.nothing;
  }

  /** The active parts. `problem` says why one is null. */
  read(): T {
    this.check();
    return this.#present;
  }

  /** SHA-256 of the file as it was last understood, lower-case hex. */
  get sha256(): string {
    return this.#sha256;
  }

  /**
   * Why a part is null: BACKEND_UNAVAILABLE (the file cannot be read), BACKEND_ANSWER_INVALID (its content is
   * malformed).
   */
  get problem(): PolicyError {
    return this.#problem ?? new PolicyError('BACKEND_UNAVAILABLE', `${this.#options.path} was not read`);
  }

  /** Describes all that is wrong with the file, also in single entries; null if nothing is. */
  get mistakes(): string | null {
    const repeated = this.#repetitions.slice(0, MAX_PROBLEMS).map((text) => `${this.#options.path}: ${text}`);
    return [...(this.#problem === null ? [] : [messageChain(this.#problem)]), ...repeated].join('; ') || null;
  }

  /** Seconds since the first part went missing; 0 when none is. */
  get missingSeconds(): number {
    return this.#missingSince === null ? 0 : (this.#options.now() - this.#missingSince) / 1000;
  }

  /** null while every part can be used. */
  get fault(): FileFault | null {
    if (this.#missingSince === null) return null;
    if (this.problem instanceof PolicyWentBack) return 'went-back';
    if (this.problem instanceof NotJson) return 'not-json';
    return this.problem.code === 'BACKEND_UNAVAILABLE' ? 'unreadable' : 'malformed';
  }

  /** Reads the file if it has changed, and logs what is new about it. */
  check(): void {
    const version = this.#versionNow();
    if (version === null || version !== this.#version) this.#load(version);
    else if (this.#missingSince === null) this.#seenAt = this.#options.now();
    if (this.#missingSince !== null && this.#options.now() >= this.#remindAt) this.#remind();
  }

  /** Reads the file now. Tells what has changed since the last call, also what a decision has noticed in between. */
  news(): FileNews {
    // The caller has finished writing.
    this.#seenAt = -Infinity;
    this.check();
    const changes = changesInWords(this.#format, this.#told, this.#last).map((line) => `${this.#format.name}: ${line}`);
    this.#told = this.#last;
    return { changes, problem: this.#problem && messageChain(this.#problem) };
  }

  /** null when stat(2) fails. */
  #versionNow(): string | null {
    try {
      const found = statNamingStalls(this.#options.path, this.#options.log);
      return found === undefined ? 'absent' : versionOf(found);
    } catch {
      return null;
    }
  }

  #load(version: string | null): void {
    const { path, now } = this.#options;
    const before = this.#problem?.message;
    this.#version = version;
    try {
      const { json, sha256, conflicts, repetitions } = readJsonFile(path, this.#assertNotReplaced);
      const { parts, problems, warnings = [] } = this.#format.understand(json, conflicts);
      this.#warn([...repetitions, ...warnings]);
      this.#sha256 = sha256;
      this.#repetitions = repetitions;
      this.#problem =
        problems.length === 0
          ? null
          : new PolicyError('BACKEND_ANSWER_INVALID', `${path}: ${problems.slice(0, MAX_PROBLEMS).join('; ')}`);
      this.#replace(parts);
      this.#seenAt = now();
    } catch (cause) {
      const mayBeHalfWritten = version === 'absent' || cause instanceof NotJson;
      if (mayBeHalfWritten && now() - this.#seenAt < WRITE_MS) return void (this.#version = null);
      this.#seenAt = -Infinity;
      this.#problem =
        cause instanceof PolicyError
          ? cause
          : new PolicyError('BACKEND_ANSWER_INVALID', `${path} cannot be understood`, { cause });
      this.#present = this.#format.nothing;
      // An unreadable file may become readable without a change of its version.
      const mayPass = this.#problem.code === 'BACKEND_UNAVAILABLE' && !(cause instanceof OversizedFile);
      if (mayPass && version !== 'absent') this.#version = null;
    }
    this.#note(this.#problem !== null && this.#problem.message !== before);
  }

  /** Logs the warnings that the previous content did not have. */
  #warn(warnings: readonly string[]): void {
    const { log, path } = this.#options;
    const added = warnings.filter((warning) => !this.#warnings.has(warning));
    this.#warnings = new Set(warnings);
    if (added.length > 0)
      log.warn(
        { path, count: added.length, warnings: added.slice(0, MAX_PROBLEMS) },
        `entries of the ${this.#format.name} need attention`,
      );
  }

  #replace(parts: T): void {
    const { log, path } = this.#options;
    const old = this.#last;
    this.#present = parts;
    this.#last = Object.fromEntries(Object.entries(parts).map(([name, part]) => [name, part ?? old[name]])) as T;
    const changes = changesInWords(this.#format, old, this.#last);
    if (changes.length > 0) log.info({ path, changes, sha256: this.#sha256 }, `the ${this.#format.name} has changed`);
  }

  /** Records since when a part is missing, and logs problems that are new. */
  #note(isNews: boolean): void {
    const { log, path, now } = this.#options;
    const wasComplete = this.#missingSince === null;
    this.#missingSince = Object.values(this.#present).includes(null) ? (this.#missingSince ?? now()) : null;
    if (this.#missingSince !== null) {
      if (isNews) this.#remindAt = now();
      return;
    }
    if (!wasComplete) log.info({ path }, `the ${this.#format.name} can be used again`);
    if (isNews)
      log.warn(
        { path, error: this.#problem?.message },
        `entries of the ${this.#format.name} are malformed and allow nothing`,
      );
  }

  #remind(): void {
    const { log, path, now } = this.#options;
    this.#remindAt = now() + REMIND_MS;
    log.warn(
      { path, error: messageChain(this.#problem) },
      `the ${this.#format.name} cannot be used: what depends on it is refused`,
    );
  }
}

/** Lines that only one of the two has, marked `+` (new) or `-` (gone): at most 32, then the number of further ones. */
function changesInWords<T extends Parts>(format: Format<T>, before: T, after: T): readonly string[] {
  const { added, removed } = linesChanged(format, before, after);
  const all = [...new Set([...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)])];
  const told = all.slice(0, MAX_CHANGES).map((line) => line.slice(0, MAX_CHANGE_LENGTH));
  return all.length > MAX_CHANGES ? [...told, `and ${all.length - MAX_CHANGES} more`] : told;
}
