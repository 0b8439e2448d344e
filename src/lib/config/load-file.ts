import type { z, ZodType } from 'zod';
import { readJson, reportRepeats } from '../encoding/json.ts';
import { decodeText } from '../encoding/text.ts';
import { ConfigError } from '../errors/config-error.ts';
import { readOrThrow } from '../errors/format-error.ts';
import { type FileDemands, FileError, readWholeFileSync } from '../files/read-file.ts';
import { readToml } from './toml.ts';

/** Bytes. A larger file is a configuration error. */
const MAX_CONFIG_BYTES = 1024 * 1024;

/**
 * Reads a configuration file: TOML or JSON (notes/kms.md section 2).
 * @param onConfigError is told of errors that change no setting
 * @throws ConfigError CONFIG_UNREADABLE (missing, larger than `maxBytes`) or CONFIG_MALFORMED.
 */
export function loadConfigFile(
  path: string,
  onConfigError: (error: string) => void = () => {},
  maxBytes = MAX_CONFIG_BYTES,
): unknown {
  return parseConfigText(readConfiguredText(path, maxBytes), path, onConfigError);
}

/** The same for the text that the file at `path` will have. @throws ConfigError CONFIG_MALFORMED */
export function parseConfigText(
  text: string,
  path: string,
  onConfigError: (error: string) => void = () => {},
): unknown {
  const report = (reason: string): void => onConfigError(`${path} ${reason}`);
  return readOrThrow(
    () => (isToml(path, text) ? readToml(text) : readJson(text, reportRepeats(report))),
    (reason) => new ConfigError('CONFIG_MALFORMED', `${path} ${reason}`),
  );
}

/** Where the name does not tell, the content does: no TOML file begins with a brace. */
function isToml(path: string, text: string): boolean {
  if (/\.(toml|json)$/i.test(path)) return /\.toml$/i.test(path);
  return !text.trimStart().startsWith('{');
}

/**
 * Checks a configuration value against its schema.
 * @param source origin of the value for the error text (a file path)
 * @param asWritten rewrites the keys in a message, if the file has other names for them
 * @throws ConfigError CONFIG_INVALID naming every offending key path, one line.
 */
export function parseConfig<T>(
  schema: ZodType<T>,
  value: unknown,
  source: string,
  asWritten = (message: string) => message,
): T {
  // Generating a parser takes longer than the one document that it would read.
  const result = schema.safeParse(value, { jitless: true });
  if (result.success) return result.data;
  const issues = describeIssues(result.error.issues);
  throw new ConfigError('CONFIG_INVALID', `${source}: ${asWritten(issues.join('; '))}`);
}

/**
 * Whole content of a file that the configuration names.
 * @throws ConfigError CONFIG_UNREADABLE when missing, no regular file or longer than `maxBytes`; what `check` throws
 */
export function readConfiguredFile(path: string, maxBytes: number, demands?: FileDemands): Buffer {
  try {
    return readWholeFileSync(path, maxBytes, demands);
  } catch (cause) {
    throw cause instanceof FileError
      ? new ConfigError('CONFIG_UNREADABLE', cause.message, { cause: cause.cause })
      : cause;
  }
}

/** The same as text. @throws ConfigError CONFIG_UNREADABLE, CONFIG_MALFORMED */
export function readConfiguredText(path: string, maxBytes: number, demands?: FileDemands): string {
  return readOrThrow(
    () => decodeText(readConfiguredFile(path, maxBytes, demands)),
    (reason) => new ConfigError('CONFIG_MALFORMED', `${path} ${reason}`),
  );
}

type Issue = z.core.$ZodIssue;

/** One text for each configuration error that a schema found, after the dotted key that has it. */
function describeIssues(issues: readonly Issue[], parent: readonly PropertyKey[] = []): string[] {
  return issues.flatMap((issue) => {
    const path = [...parent, ...issue.path];
    const meant = isBareUnion(issue) ? issue.errors.find((branch) => !branch.every(isOtherShape)) : undefined;
    if (meant !== undefined) return describeIssues(meant, path);
    return [path.length === 0 ? issue.message : `${path.map(String).join('.')}: ${messageOf(issue)}`];
  });
}

function messageOf(issue: Issue): string {
  if (isBareUnion(issue)) return `must be ${issue.errors.flat().flatMap(expectedBy).join(' or ')}`;
  if (issue.code === 'invalid_value') return `must be one of ${issue.values.join(', ')}`;
  if (
    issue.code === 'unrecognized_keys' &&
    issue.keys.some((key) => ['core', 'default', 'rpc', 'listeners'].includes(key))
  )
    return `${issue.message} (in TOML a key belongs to the last [table] above it)`;
  return issue.message;
}

/** Without a message of its own, a union says only "Invalid input". */
function isBareUnion(issue: Issue): issue is Issue & { readonly errors: Issue[][]; readonly message: 'Invalid input' } {
  return issue.code === 'invalid_union' && issue.message === 'Invalid input';
}

function isOtherShape(issue: Issue): boolean {
  return issue.path.length === 0 && expectedBy(issue).length > 0;
}

function expectedBy(issue: Issue): string[] {
  if (issue.code === 'invalid_type') return [issue.expected === 'array' ? 'a list' : `a ${issue.expected}`];
  return issue.code === 'invalid_value' ? issue.values.map((value) => JSON.stringify(value)) : [];
}
