import { isJsonObject, JsonFields } from '../lib/encoding/json-fields.ts';
import { readJson, reportRepeats } from '../lib/encoding/json.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';

/**
 * Parses an input file whose top level is a JSON object. Errors for its fields are ConfigError CONFIG_INVALID, and never
 * quote a value, since the file may hold keys.
 * @param name of the document, for errors ("app keys")
 * @param onProblem is told of keys that are repeated with the same value
 * @throws ConfigError CONFIG_MALFORMED for anything that is not a JSON object
 */
export function parseJsonDocument(
  text: string,
  name: string,
  onProblem: (problem: string) => void = () => {},
): JsonFields {
  const value = readOrThrow(
    () =>
      readJson(
        text,
        reportRepeats((reason) => onProblem(`${name} ${reason}`)),
      ),
    (reason) => new ConfigError('CONFIG_MALFORMED', `${name} ${reason}`),
  );
  if (!isJsonObject(value)) throw new ConfigError('CONFIG_MALFORMED', `${name}: not a JSON object`);
  return new JsonFields(value, name, (detail) => new ConfigError('CONFIG_INVALID', detail));
}
