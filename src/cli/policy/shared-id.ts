import { hex } from '../../lib/encoding/hex.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { readAppCompose } from '../init/project.js';
import { shellWord } from '../shell-word.js';
import { neighboursOf } from './neighbours.js';
import type { PlatformOptions } from './platforms.js';

const SEPARATE = 'have its owner run `dstack init --force --new-id` with their usual options';

interface AllowOptions extends PlatformOptions {
  readonly policy?: string;
  readonly copy?: readonly string[];
  readonly osImage?: readonly string[];
  readonly device?: readonly string[];
  readonly dryRun?: boolean;
}

/**
 * Looks at the versions whose keys `file` is to share, where only its `expect.json` has named the application.
 * @param listed the compose hashes of that application before the edit; null if the policy has no entry for it
 * @returns what to say before the policy is written, or null
 * @throws CommandError REFUSED if all of them are known to be of another application
 */
export function checkSharedId(
  file: string,
  appId: string,
  listed: readonly string[] | null,
  options: AllowOptions,
): string | null {
  const { hash, name } = readAppCompose(file);
  const hashes = listed ?? [];
  const sharing = neighboursOf(file).filter((version) => version.appId === appId || hashes.includes(version.hash));
  const unrelated = sharing.filter((version) => version.resemblance === 'unrelated');
  const other =
    unrelated.find((version) => hashes.includes(version.hash)) ??
    unrelated[0] ??
    sharing.find((version) => version.resemblance === 'renamed');
  if (other === undefined)
    return listed === null || listed.includes(hex(hash))
      ? null
      : `Note: ${name} is taken for an upgrade of application ${appId}, and gets its keys. If it is a copy for another application, revoke it, and ${SEPARATE}.`;

  const shared = `${name} (${file}) and ${other.name} (${other.path}) have one application id, ${appId}`;
  // A hash without a file may be an earlier version of this very application, whose upgrade must go through.
  const isTaken = hashes.length > 0 && hashes.every((one) => unrelated.some((version) => version.hash === one));
  if (!isTaken)
    return `Warning: ${shared}, and so the same keys. If they are two applications, revoke the copy, and ${SEPARATE}.`;
  throw new CommandError(
    'REFUSED',
    [
      `${shared}; nothing was changed`,
      'Applications with one id get the same keys. Choose:',
      `  for a new application, which gets keys of its own: ${SEPARATE}`,
      `  for an upgrade, which gets those keys: \`${sameCommand(file, options)} --app-id ${appId}\``,
    ].join('\n'),
  );
}

function sameCommand(file: string, options: AllowOptions): string {
  const each = (name: string, values: readonly string[] = []): string[] => values.flatMap((value) => [name, value]);
  return [
    'dstack',
    'policy',
    'allow',
    file,
    ...(options.policy === undefined ? [] : ['--policy', options.policy]),
    ...each('--copy', options.copy),
    ...each('--os-image', options.osImage),
    ...each('--device', options.device),
    ...each('--platform', options.platform),
    ...each('--gcp-project', options.gcpProject),
    ...(options.dryRun === true ? ['--dry-run'] : []),
  ]
    .map(shellWord)
    .join(' ');
}
