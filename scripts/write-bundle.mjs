// @ts-check
// The half of a build that needs the sources, the bundler and the lock file. It is the same for every architecture, and
// scripts/assembly does the other half.
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BUILDS, bundleBuild } from './builds.mjs';
import { lockedNodes, lockedPackages } from './sbom.mjs';

/**
 * @param {string} folder is replaced by the bundle, its licences and recipe.json
 * @param {keyof typeof BUILDS} name
 * @returns the texts of its modules, by file
 */
export async function writeBundle(folder, name) {
  /** @type {import('./builds.mjs').Build} */
  const build = BUILDS[name];
  rmSync(folder, { recursive: true, force: true });
  const { licenses, chunks, ...contents } = await bundleBuild(build, folder);
  /** @type {import('./assembly/folder.mjs').Recipe} */
  const recipe = {
    name: `dstack-${name}`,
    program: build.program,
    precompiled: build.precompiled ?? false,
    smallMemory: build.smallMemory ?? false,
    chunks: readdirSync(folder).sort(),
    files: ['LICENSE', ...build.files].map((file) => (Array.isArray(file) ? file : [file, file])),
    copied: build.packages,
    packages: lockedPackages(contents),
    nodes: lockedNodes(),
  };
  writeFileSync(join(folder, 'third-party-licenses.txt'), licenses);
  writeFileSync(join(folder, 'recipe.json'), `${JSON.stringify(recipe, null, 2)}\n`);
  return chunks;
}
