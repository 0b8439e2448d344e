// @ts-check
// Both halves of a build in one step, from the sources as they are now.
import { assembleFolder } from './assembly/folder.mjs';
import { scratchFolder } from './assembly/scratch.mjs';
import { compileAddon } from './native-compile.mjs';
import { requiredLibraries } from './required-libraries.ts';
import { writeBundle } from './write-bundle.mjs';
import { revision } from './write-revision.mjs';

/**
 * @param {string} folder is replaced by the program and all that it needs
 * @param {keyof typeof import('./builds.mjs').BUILDS} buildName
 * @returns the folder's contents, as `writeSbom` takes them, and the texts of the bundled modules by file
 */
export async function writeInstalledFolder(folder, buildName) {
  const bundle = scratchFolder();
  const chunks = await writeBundle(bundle, buildName);
  const addon = await compileAddon(process.arch);
  const contents = await assembleFolder(folder, { bundle, addon, revision: revision() });
  console.error(`${folder} ${requiredLibraries(folder)}`);
  return { ...contents, chunks };
}
