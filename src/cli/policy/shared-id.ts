// The id of a file that `dstack policy allow` is given, where no option has named the application.
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readAppCompose } from '../shared/project/project.ts';
import { neighboursOf } from '../shared/project/surroundings.ts';

const SEPARATE = 'have its owner run `dstack init --force --new-id` with their usual options';

/**
 * Looks at the versions whose keys `file` is to share. Two applications may share an id on purpose, which `--app-id` says.
 * @param listed the compose hashes of that application before the edit; null if the policy has no entry for it
 * @returns what to say before the policy is written, or null
 * @throws CommandError REFUSED if a folder beside that of `file` has another application under this id
 */
export function sharedIdNotice(file: string, appId: string, listed: readonly string[] | null): string | null {
  const { hash, name } = readAppCompose(file);
  if (listed?.includes(hex(hash))) return null;
  const others = neighboursOf(file).filter((version) => version.resemblance !== 'same');
  const other =
    others.find((version) => listed?.includes(version.hash)) ?? others.find((version) => version.appId === appId);
  if (other !== undefined)
    throw new CommandError(
      'REFUSED',
      `${name} (${file}) and ${other.name} (${other.path}) have one application id, and would get the same keys. ` +
        `If ${name} is a copy for another application, ${SEPARATE}. If the id is its own, add --app-id ${appId}`,
    );
  if (listed === null) return null;
  return (
    `Note: ${name} is taken for an upgrade of application ${appId}, and gets its keys. ` +
    `If it is a copy for another application, revoke it before it is deployed, and ${SEPARATE}.`
  );
}
