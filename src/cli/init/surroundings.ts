// The files around an `app-compose.json` tell more about its id than the file itself does.
import { dirname } from 'node:path';
import { attempt } from '../attempt.js';
import { composeInside } from './docker-compose.js';
import { readPrevious } from './manifest.js';
import { isMadeFrom, otherOutputs, projectOf } from './outputs.js';
import { readExpectIn } from './project.js';
import { siteOf } from './target.js';

export function holdsDevelopmentFiles(folder: string): boolean {
  return attempt(() => siteOf(readPrevious(folder), readExpectIn(folder))) === 'development';
}

/** Another folder of the same project whose id was chosen with `--new-id`. @param text of the file at `path` */
export function separatedFolder(path: string, text: string): string | undefined {
  const project = projectOf(dirname(path));
  const outputs = project === undefined ? [] : otherOutputs(project, dirname(path));
  return outputs.find((output) => output.isChosen && isMadeFrom(output, composeInside(text)))?.folder;
}
