// The key `policy` of fleet.toml, which `dstack policy` reads too.
import { z } from 'zod';
import { isDatabaseUrl, readDatabaseUrl, resolveDatabaseUrl } from '../../../policy-service/database/database-url.ts';
import { parseConfig, readConfiguredText } from '../../../lib/config/load-file.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { textValue } from '../../../lib/config/values.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { ConfigError } from '../../../lib/errors/config-error.ts';
import { readPath } from '../../../lib/files/path.ts';
import { readNamed } from '../../run-command.ts';
import { shellWord } from '../../shell-word.ts';
import { locateFleetFile, namedPath } from '../fleet-folder/named-files.ts';

export const MAX_FLEET_FILE_BYTES = 256 * 1024;

const policyPlace = textValue((text) => {
  if (!isDatabaseUrl(text)) return readPath(text);
  readDatabaseUrl(text);
  return text;
});

const SEVERAL =
  'names several policies, but a fleet has one: keep only the database or the file that is served. Until then, `dstack policy` edits each file that you give to --policy';

/** A stored fleet.toml may have a list, which is taken if it has no second policy. */
export const policyKey = z.preprocess((value, context) => {
  if (!Array.isArray(value)) return value;
  if (new Set(value).size > 1) context.addIssue({ code: 'custom', message: SEVERAL });
  return value[0];
}, policyPlace.optional());

/** Makes the path absolute, or the paths in the URL of a database. */
export function resolvePolicy(directory: string, place: string | undefined): string | null {
  if (place === undefined) return null;
  return isDatabaseUrl(place)
    ? readNamed('policy', () => resolveDatabaseUrl(place, directory))
    : namedPath(directory, place);
}

/** The option with which an advised `dstack policy` command edits a fleet's policy, from any folder. */
export function policyOptions({ policy }: { readonly policy: string | null }): string {
  return `--policy ${policy === null ? '<file>' : shellWord(policy)}`;
}

/**
 * The policy file that a fleet.toml names, or the URL of its database. It reads no other key, so that a mistake
 * elsewhere in the file does not hold up a revocation.
 * @throws CommandError USAGE
 */
export function readPolicyPlace(path: string): string | null {
  try {
    const document = readNamed(path, () => readToml(readConfiguredText(path, MAX_FLEET_FILE_BYTES)));
    const { policy } = parseConfig(z.object({ policy: policyKey }), document, path);
    return resolvePolicy(locateFleetFile(path).directory, policy);
  } catch (error) {
    throw error instanceof ConfigError ? new CommandError('USAGE', messageChain(error)) : error;
  }
}
