import { parse as parseToml, TomlError } from 'smol-toml';
import type { ZodType } from 'zod';
import { decodeText } from '../encoding/text.js';
import { ConfigError } from '../errors/config-error.js';
import { readOrThrow } from '../errors/format-error.js';
import { type FileDemands, FileError, readWholeFileSync } from '../files/read-file.js';

/** Bytes. A larger configuration file is a mistake. */
const MAX_CONFIG_BYTES = 1024 * 1024;

/**
 * Reads a configuration file: `.toml` is TOML, anything else JSON (spec/kms.md section 2).
 * @throws ConfigError CONFIG_UNREADABLE (missing, larger than 1 MiB) or CONFIG_MALFORMED.
 */
export function loadConfigFile(path: string): unknown {
  const text = readConfiguredFile(path, MAX_CONFIG_BYTES).toString('utf8');
  try {
    return path.endsWith('.toml') ? parseToml(text) : JSON.parse(text);
  } catch (error) {
    // Both parsers quote the text around the mistake, which may be a token, so the error gives only its position.
    const place = error instanceof TomlError ? `, line ${error.line}, column ${error.column}` : '';
    throw new ConfigError(
      'CONFIG_MALFORMED',
      `${path} is not valid ${path.endsWith('.toml') ? 'TOML' : 'JSON'}${place}`,
    );
  }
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
  const issues = result.error.issues.map((issue) => {
    const path = issue.path.map(String).join('.');
    return path === '' ? issue.message : `${path}: ${issue.message}`;
  });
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
