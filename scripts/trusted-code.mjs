// @ts-check
// Prints the table of builds in the guide for auditors. It only bundles, so it needs no compiler and no root.
// --json lists each build's files and packages. --write updates that guide and the lists in deploy/packages.
//   node scripts/trusted-code.mjs [--json] [--write]
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { BUILDS, bundleBuild } from './builds.mjs';
import { root } from './native-compile.mjs';
import { withReadingList } from './reading-list.ts';
import { lockedPackages } from './sbom.mjs';

const { values } = parseArgs({ options: { json: { type: 'boolean' }, write: { type: 'boolean' } } });

/** @param {string[]} files paths in the checkout */
const linesOf = (files) =>
  files.reduce((sum, file) => sum + readFileSync(join(root, file), 'utf8').split('\n').length - 1, 0);

/** @param {number} lines */
const rounded = (lines) => (Math.round(lines / 100) * 100).toLocaleString('en');

/**
 * @param {string} name
 * @param {string} command
 * @param {string[]} paths in the checkout
 * @param {{ name: string }[]} packages
 */
function count(name, command, paths, packages) {
  const files = [...new Set(paths)].filter((path) => !path.includes('node_modules/')).sort();
  const simulatorLines = linesOf(files.filter((path) => path.startsWith('src/simulator/')));
  return { name, command, lines: linesOf(files), simulatorLines, packages: packages.map((one) => one.name), files };
}

/** @param {string} folder receives the bundles */
async function countAll(folder) {
  const images = [];
  for (const [name, build] of Object.entries(BUILDS)) {
    const contents = await bundleBuild(build, join(folder, name));
    const paths = contents.modules.filter((id) => id.startsWith(root)).map((id) => relative(root, id));
    images.push(count(name, build.command, paths, lockedPackages(contents)));
  }
  const commands = join(folder, 'npm');
  execFileSync(process.execPath, [join(root, 'scripts/bundle-commands.mjs'), commands]);
  /** @type {{ type: string, name: string }[]} */
  const components = JSON.parse(readFileSync(join(commands, 'sbom.cdx.json'), 'utf8')).components;
  // The package has the programs of these two images.
  const paths = images.flatMap(({ name, files }) => (name === 'kms' || name === 'agent' ? files : []));
  const packages = components.filter(({ type }) => type === 'library');
  return [...images, count('npm', 'npm pack', paths, packages)];
}

const scratch = mkdtempSync(join(tmpdir(), 'trusted-code-'));
const counts = await countAll(scratch).finally(() => rmSync(scratch, { recursive: true, force: true }));

const table = [
  '| build | made by | own lines | of these, the simulator | npm packages |',
  '|---|---|--:|--:|--:|',
  ...counts.map(({ name, command, lines, simulatorLines, packages }) => {
    const list = `[${packages.length}](../../deploy/packages/${name}.txt)`;
    return `| \`${name}\` | \`${command}\` | ${rounded(lines)} | ${rounded(simulatorLines)} | ${list} |`;
  }),
].join('\n');
console.log(values.json ? JSON.stringify(counts, null, 2) : table);

if (values.write) {
  for (const { name, packages } of counts)
    writeFileSync(join(root, `deploy/packages/${name}.txt`), `${packages.join('\n')}\n`);
  const page = join(root, 'docs/design/auditing.md');
  writeFileSync(page, withReadingList(readFileSync(page, 'utf8')).replace(/^\| build \|.*(\n\|.*)*/m, table));
}
