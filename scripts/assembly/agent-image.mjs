// @ts-check
// The work of `dstack build-agent`, in a clone and in the installed package. It writes into the folder of neither.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { compileAddon, root } from '../native-compile.mjs';
import { assembleFolder } from './folder.mjs';
import { buildImage } from './image.mjs';
import { scratchFolder } from './scratch.mjs';
import { requireTools } from './tools.mjs';

/**
 * @param {string} archive is replaced, and so is the bill of materials beside it
 * @param {(step: string) => void} onStep is told each step after the compilation of the addon
 * @returns the image's digest
 */
export async function buildAgentImage(archive, onStep) {
  const bundle = join(root, 'dist/agent-container');
  if (!existsSync(join(bundle, 'recipe.json')))
    throw new Error(`the agent is not bundled. Run \`npm run build\` in ${root}`);
  requireTools();
  const revisionFile = join(root, 'dist/src/app/revision');
  const revision = existsSync(revisionFile) ? readFileSync(revisionFile, 'utf8') : null;
  // The package's prebuilt addon may need a newer glibc than that of this machine, which goes into the image.
  const addon = await compileAddon(process.arch, scratchFolder());
  onStep('Assembling the files');
  const context = scratchFolder();
  const contents = await assembleFolder(join(context, 'usr'), { bundle, addon, revision });
  onStep('Building the image');
  return buildImage(archive, { service: 'agent', tag: 'dstack-agent', context, contents });
}
