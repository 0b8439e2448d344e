import { readdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { hex } from '../../lib/encoding/hex.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { composeInside, type ComposeSource } from '../init/docker-compose.js';
import { APP_COMPOSE, plainHex, readAppCompose, readExpectIn } from '../init/project.js';
import { type Resemblance, resemblance } from '../init/resemblance.js';
import { shellWord } from '../shell-word.js';
import type { PlatformOptions } from './platforms.js';

// A policy has only hashes, and its released readers refuse any further field. So what a listed version is can be
// learnt only from a file with that hash. Copies of a project tend to lie side by side.

const MAX_NEIGHBOURS = 1000;
const SEPARATE = 'have its owner run `dstack init --force --new-id` with their usual options';

interface AllowOptions extends PlatformOptions {
  readonly policy?: string;
  readonly copy?: readonly string[];
  readonly osImage?: readonly string[];
  readonly device?: readonly string[];
  readonly dryRun?: boolean;
}

interface Version {
  readonly path: string;
  readonly hash: string;
  /** Null unless the `expect.json` beside it lists it. */
  readonly appId: string | null;
  readonly compose: ComposeSource;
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
  const { hash, text } = readAppCompose(file);
  const [compose, hashes] = [composeInside(text), listed ?? []];
  const name = compose?.name ?? file;
  const sharing = neighboursOf(file).filter((version) => version.appId === appId || hashes.includes(version.hash));
  const thatAre = (kind: Resemblance['kind']): Version[] =>
    sharing.filter((version) => compose !== null && resemblance(version.compose, compose).kind === kind);
  const unrelated = thatAre('unrelated');
  const other = unrelated.find((version) => hashes.includes(version.hash)) ?? unrelated[0] ?? thatAre('renamed')[0];
  if (other === undefined)
    return listed === null || listed.includes(hex(hash))
      ? null
      : `Note: ${name} is taken for an upgrade of application ${appId}, and gets its keys. If it is a copy for another application, revoke it, and ${SEPARATE}.`;

  const shared = `${name} (${file}) and ${other.compose.name} (${other.path}) have one application id, ${appId}`;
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

/** The versions in the folders beside that of `file`. Those are anybody's, so what cannot be read is passed over. */
function neighboursOf(file: string): Version[] {
  const parent = resolve(dirname(file), '..');
  return (attempt(() => readdirSync(parent)) ?? []).slice(0, MAX_NEIGHBOURS).flatMap((name) => {
    const path = join(parent, name, APP_COMPOSE);
    const found = attempt(() => readAppCompose(path));
    const compose = found && composeInside(found.text);
    if (!found || !compose) return [];
    const { appId, composeHashes = [] } = attempt(() => readExpectIn(dirname(path))) ?? {};
    const isDescribed = appId !== undefined && composeHashes.map(plainHex).includes(hex(found.hash));
    return [{ path, hash: hex(found.hash), appId: isDescribed ? plainHex(appId) : null, compose }];
  });
}

function attempt<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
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
