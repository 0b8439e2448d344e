import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { attempt } from '../attempt.ts';
import { composeInside } from '../shared/compose/docker-compose.ts';
import { projectOf } from '../shared/project/outputs.ts';
import { APP_COMPOSE, EXPECT, plainHex, readAppCompose, readExpectIn } from '../shared/project/project.ts';
import { resemblance } from '../shared/compose/resemblance.ts';
import { shellWord } from '../shell-word.ts';
import type { Manifest } from '../shared/development/folder.ts';

// A development folder remembers the id of each file that it has run. So it knows of copies that no project's files show.
// A damaged file of another project stops no command.

interface OtherApplication {
  readonly file: string;
  /** The id under which `dstack dev` runs the file. */
  readonly appId: string;
  readonly published: string | null;
}

/** The id that `dstack init` recorded beside a file, if it was for an application of this name. */
export function publishedId(file: string, name: string): string | null {
  const { appId } = readExpectIn(dirname(file));
  const path = join(dirname(file), APP_COMPOSE);
  return appId !== undefined && existsSync(path) && readAppCompose(path).name === name ? plainHex(appId) : null;
}

/** The files that were run before, still exist, and may be of another application than `file`. */
export function otherApplications(
  directory: string,
  { applications = {} }: Manifest,
  file: string,
  compose: AppCompose,
): OtherApplication[] {
  const ours = composeInside(compose.text);
  return Object.entries(applications).flatMap(([other, { name, appId }]) => {
    if (other === file || !existsSync(other)) return [];
    const lastRun = attempt(() => readAppCompose(join(directory, 'apps', name, APP_COMPOSE)));
    const theirs = lastRun && composeInside(lastRun.text);
    // In one project, a Compose file and the app-compose.json that was made from it are one application.
    const differs = theirs !== null && ours !== null && resemblance(theirs, ours).kind !== 'same';
    if (projectFolder(other) === projectFolder(file) && !differs) return [];
    return [{ file: other, appId, published: lastRun && attempt(() => publishedId(other, lastRun.name)) }];
  });
}

/** `dstack init --output` may have put an app-compose.json into a folder below its Compose file. */
function projectFolder(file: string): string {
  return (file.endsWith('.json') ? projectOf(dirname(file)) : undefined) ?? dirname(file);
}

/** Sharing may be meant, and these keys protect nothing, so it does not stop the system. */
export function* sharedIdWarnings(
  file: string,
  compose: AppCompose,
  appId: string,
  others: readonly OtherApplication[],
): Iterable<string> {
  const published = attempt(() => publishedId(file, compose.name));
  const remedy =
    'If they are two applications, run `dstack init --force --new-id` with your usual options for the copy';
  for (const other of others) {
    const both = `warning: ${shellWord(file)} and ${shellWord(other.file)} have one application id`;
    if (other.appId === appId) yield `${both}, ${appId}, and so the same keys. ${remedy}, and start dstack dev again.`;
    else if (published !== null && other.published === published)
      yield `${both} in ${EXPECT}, ${published}, and so the same keys once they are deployed. ${remedy}.`;
  }
}
