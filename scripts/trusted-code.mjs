// @ts-check
// Prints the table of trusted code in SECURITY.md. It only bundles, so it needs no compiler and no root.
// --json lists each build's files and packages. --write updates that table and the lists in deploy/packages.
//   node scripts/trusted-code.mjs [--json] [--write]
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { goOnInCurrentNode } from '../bin/current-node.mjs';
import { root } from './native-compile.mjs';
import { lockedPackages } from './sbom.mjs';

// The bundler needs a current one.
await goOnInCurrentNode();
const { BUILDS, bundleBuild } = await import('./builds.mjs');

const { values } = parseArgs({ options: { json: { type: 'boolean' }, write: { type: 'boolean' } } });

/** @param {string[]} files paths in the checkout */
const linesOf = (files) =>
  files.reduce((sum, file) => sum + readFileSync(join(root, file), 'utf8').split('\n').length - 1, 0);

/** @param {number} lines */
const rounded = (lines) => (Math.round(lines / 100) * 100).toLocaleString('en');

const counts = [];
const scratch = mkdtempSync(join(tmpdir(), 'trusted-code-'));
try {
  for (const [name, build] of Object.entries(BUILDS)) {
    const contents = await bundleBuild(build, join(scratch, name));
    const files = contents.modules
      .filter((id) => id.startsWith(root))
      .map((id) => relative(root, id))
      .filter((path, at, all) => !path.includes('node_modules/') && all.indexOf(path) === at)
      .sort();
    const simulatorLines = linesOf(files.filter((path) => path.startsWith('src/simulator/')));
    const packages = lockedPackages(contents).map((locked) => locked.name);
    counts.push({ name, command: build.command, lines: linesOf(files), simulatorLines, packages, files });
  }
} finally {
  rmSync(scratch, { recursive: true, force: true });
}

const table = [
  '| build | made by | own lines | of these, the simulator | npm packages |',
  '|---|---|--:|--:|--:|',
  ...counts.map(({ name, command, lines, simulatorLines, packages }) => {
    const list = `[${packages.length}](deploy/packages/${name}.txt)`;
    return `| \`${name}\` | \`${command}\` | ${rounded(lines)} | ${rounded(simulatorLines)} | ${list} |`;
  }),
].join('\n');
console.log(values.json ? JSON.stringify(counts, null, 2) : table);

if (values.write) {
  for (const { name, packages } of counts)
    writeFileSync(join(root, `deploy/packages/${name}.txt`), `${packages.join('\n')}\n`);
  const page = join(root, 'SECURITY.md');
  writeFileSync(page, readFileSync(page, 'utf8').replace(/^\| build \|.*(\n\|.*)*/m, table));
}
