import type { ZodType } from 'zod';
import { readJson, reportRepeats } from '../encoding/json.js';
import { decodeText } from '../encoding/text.js';
import { ConfigError } from '../errors/config-error.js';
import { readOrThrow } from '../errors/format-error.js';
import { type FileDemands, FileError, readWholeFileSync } from '../files/read-file.js';
import { describeIssues } from './schema-issues.js';
import { readToml } from './toml.js';

/** Bytes. A larger configuration file is a mistake. */
const MAX_CONFIG_BYTES = 1024 * 1024;

/**
 * Reads a configuration file: `.toml` is TOML, anything else JSON (spec/kms.md section 2).
 * @param onMistake is told of mistakes that change no setting
 * @throws ConfigError CONFIG_UNREADABLE (missing, larger than `maxBytes`) or CONFIG_MALFORMED.
 */
export function loadConfigFile(
  path: string,
  onMistake: (mistake: string) => void = () => {},
  maxBytes = MAX_CONFIG_BYTES,
): unknown {
  const bytes = readConfiguredFile(path, maxBytes);
  const report = (reason: string): void => onMistake(`${path} ${reason}`);
  const hint = /\.(toml|json)$/i.test(path) ? '' : ' (the name of a TOML file must end in .toml)';
  return readOrThrow(
    () => (/\.toml$/i.test(path) ? readToml(bytes, report) : readJson(bytes, reportRepeats(report))),
    (reason) => new ConfigError('CONFIG_MALFORMED', `${path} ${reason}${hint}`),
  );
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
