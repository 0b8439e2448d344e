// The key `policy` of fleet.toml, which `dstack policy` reads too.
import { z } from 'zod';
import { isDatabaseUrl, readDatabaseUrl, resolveDatabaseUrl } from '../../../policy-service/database/database-url.js';
import { parseConfig, readConfiguredText } from '../../../lib/config/load-file.js';
import { readToml } from '../../../lib/config/toml.js';
import { textValue } from '../../../lib/config/values.js';
import { messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { ConfigError } from '../../../lib/errors/config-error.js';
import { readPath } from '../../../lib/files/path.js';
import { readNamed } from '../../run-command.js';
import { shellWord } from '../../shell-word.js';
import { locateFleetFile, namedPath } from '../fleet-folder/named-files.js';

export const MAX_FLEET_FILE_BYTES = 256 * 1024;

const policyPlace = textValue((text) => {
  if (!isDatabaseUrl(text)) return readPath(text);
  readDatabaseUrl(text);
  return text;
});

export const policyPlaces = z
  .preprocess((value) => (typeof value === 'string' ? [value] : value), z.array(policyPlace))
  .default([]);

/** Makes the paths absolute, also those in the URL of a database. */
export function resolvePolicies(directory: string, places: readonly string[]): string[] {
  const resolved = places.map((place) =>
    isDatabaseUrl(place)
      ? readNamed('policy', () => resolveDatabaseUrl(place, directory))
      : namedPath(directory, place),
  );
  return [...new Set(resolved)];
}

/** The options with which an advised `dstack policy` command edits all of a fleet's policy, from any folder. */
export function policyOptions({ policyFiles }: { readonly policyFiles: readonly string[] }): string {
  const [first = '<file>', ...copies] = policyFiles.map((place) => shellWord(place));
  return [`--policy ${first}`, ...copies].join(' --copy ');
}

/**
 * The policy files that a fleet.toml names, or the URL of its database. It reads no other key, so that a mistake
 * elsewhere in the file does not hold up a revocation.
 * @throws CommandError USAGE
 */
export function readPolicyPlaces(path: string): string[] {
  try {
    const document = readNamed(path, () => readToml(readConfiguredText(path, MAX_FLEET_FILE_BYTES)));
    const { policy } = parseConfig(z.object({ policy: policyPlaces }), document, path);
    return resolvePolicies(locateFleetFile(path).directory, policy);
  } catch (error) {
    throw error instanceof ConfigError ? new CommandError('USAGE', messageChain(error)) : error;
  }
}
