// The id of a file that `dstack policy allow` is given, where no option has named the application.
import { hex } from '../../lib/encoding/hex.js';
import { readAppCompose } from '../shared/project/project.js';
import { neighboursOf } from '../shared/project/surroundings.js';

const SEPARATE = 'have its owner run `dstack init --force --new-id` with their usual options';

/**
 * Looks at the versions whose keys `file` is to share. It refuses nothing, since what it finds depends on the folders that
 * happen to lie around, and two applications may share an id on purpose.
 * @param listed the compose hashes of that application before the edit; null if the policy has no entry for it
 * @returns what to say before the policy is written, or null
 */
export function sharedIdNotice(file: string, appId: string, listed: readonly string[] | null): string | null {
  const { hash, name } = readAppCompose(file);
  const others = neighboursOf(file).filter((version) => version.resemblance !== 'same');
  const other =
    others.find((version) => listed?.includes(version.hash)) ?? others.find((version) => version.appId === appId);
  if (other !== undefined) {
    return (
      `Warning: ${name} (${file}) and ${other.name} (${other.path}) have one application id, ${appId}, and so the same keys. ` +
      `If they are two applications, revoke the copy before it is deployed, and ${SEPARATE}.`
    );
  }
  if (listed === null || listed.includes(hex(hash))) return null;
  return (
    `Note: ${name} is taken for an upgrade of application ${appId}, and gets its keys. ` +
    `If it is a copy for another application, revoke it before it is deployed, and ${SEPARATE}.`
  );
}
