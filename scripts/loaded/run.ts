// `npm run loaded`: builds and runs the lean KMS and agent, and prints the files and packages that each has loaded.
// It fails if the packages differ from those in deploy/loaded, and --write updates those and the guide for auditors.
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { writeInstalledFolder } from '../installed-folder.mjs';
import { root } from '../native-compile.mjs';
import { exerciseAgent, exerciseKms } from './exercise.ts';

/** The bundled text of each module, by the name of its file in the bundle and then by its own path. */
type Chunks = Readonly<Record<string, Readonly<Record<string, string>>>>;

const PRELOAD = join(import.meta.dirname, 'note-scripts.cjs');
const GUIDE = join(root, 'docs/design/auditing.md');

const { values } = parseArgs({ options: { write: { type: 'boolean' } } });
const directory = realpathSync(mkdtempSync(join(tmpdir(), 'loaded-')));
process.once('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const linesOf = (text: string): number => (text.trim() === '' ? 0 : text.trim().split('\n').length);
const sumOf = (rows: ReadonlyMap<string, number>): number => [...rows.values()].reduce((sum, lines) => sum + lines, 0);

function loadedScripts(notes: string): Set<string> {
  const urls = readFileSync(notes, 'utf8').trim().split('\n');
  return new Set(urls.map((url) => fileURLToPath(url)).filter((path) => path !== PRELOAD));
}

/** Our files count whole, with their comments. Of a package, the lines that the build has kept count. */
function count(scripts: Iterable<string>, chunks: Chunks): Record<'files' | 'packages', Map<string, number>> {
  const [files, packages] = [new Map<string, number>(), new Map<string, number>()];
  for (const script of scripts)
    for (const [path, text] of Object.entries(chunks[basename(script)] ?? { [script]: readFileSync(script, 'utf8') })) {
      const name = /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1];
      if (name !== undefined) packages.set(name, (packages.get(name) ?? 0) + linesOf(text));
      else if (path.startsWith(root)) files.set(relative(root, path), linesOf(readFileSync(path, 'utf8')));
    }
  return { files, packages };
}

function print(title: string, rows: ReadonlyMap<string, number>): void {
  console.log(`\n${title}: ${rows.size}, with ${sumOf(rows)} lines`);
  for (const name of [...rows.keys()].toSorted()) console.log(`${String(rows.get(name)).padStart(7)}  ${name}`);
}

function updateGuide(build: string, ...parts: ReadonlyMap<string, number>[]): void {
  const cells = parts.flatMap((rows) => [rows.size, (Math.round(sumOf(rows) / 100) * 100).toLocaleString('en')]);
  const row = new RegExp(`^(\\| \`${build}\` \\|[^|]+\\|)[ \\d,|]+$`, 'm');
  writeFileSync(GUIDE, readFileSync(GUIDE, 'utf8').replace(row, `$1 ${cells.join(' | ')} |`));
}

for (const [build, exercise] of [
  ['kms-lean', exerciseKms],
  ['agent-lean', exerciseAgent],
] as const) {
  const [folder, notes] = [join(directory, build), join(directory, `${build}.txt`)];
  const { chunks } = await writeInstalledFolder(folder, build);
  await exercise(folder, directory, { NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}`, LOADED_SCRIPTS: notes });
  const { files, packages } = count(loadedScripts(notes), chunks);
  print(`${build}, own files`, files);
  print(`${build}, packages`, packages);
  const [list, loaded] = [`deploy/loaded/${build}.txt`, [...packages.keys()].toSorted()];
  if (values.write) {
    writeFileSync(join(root, list), `${loaded.join('\n')}\n`);
    updateGuide(build, files, packages);
  }
  const announced = readFileSync(join(root, list), 'utf8').trim().split('\n');
  const changed = [...loaded, ...announced].filter((name) => loaded.includes(name) !== announced.includes(name));
  if (changed.length === 0) continue;
  console.error(
    `${build} differs from ${list} in ${changed.join(', ')}. If that is intended, run \`npm run loaded -- --write\`.`,
  );
  process.exitCode = 1;
}
