// `node scripts/check-imports.ts [folder]`: src/ follows the table of ARCHITECTURE.md and has no import cycle. oxlint can do
// neither: it matches specifiers as text, so `lib/config` would be `config`, and it does not follow `import()`.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join, matchesGlob } from 'node:path';

type Graph = ReadonlyMap<string, readonly string[]>;

const root = process.argv[2] ?? dirname(import.meta.dirname);
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const quoted = (cell: string): string[] => [...cell.matchAll(/`(.+?)`/g)].map(([, name = '']) => name);
const isIn = (path: string, patterns: readonly string[]): boolean =>
  patterns.some((pattern) => matchesGlob(path.replace(/^src\//, ''), `${pattern}{,/**}`));

/** Packages by their names, files by their paths from the root. */
function importsOf(file: string): string[] {
  const code = read(file).replaceAll(/^\s*(\/\/|\/?\*).*/gm, '');
  return [...code.matchAll(/\b(?:from |import |import\(\s*)'([^'\s]+)'/g)].map(([, name = '']) =>
    name.startsWith('.') ? join(dirname(file), name).replace(/\.js$/, '.ts') : name,
  );
}

function* forbiddenImports(graph: Graph): Generator<string> {
  const table = read('ARCHITECTURE.md').split('| files | may import | never |')[1]?.split('\n\n')[0] ?? '';
  const rows = [...table.matchAll(/^\|( `.+?)\|(.*?)\|(.*?)\|$/gm)].map(([, files = '', may = '', never = '']) => ({
    files: quoted(files),
    may: quoted(may),
    never: quoted(never),
  }));
  const named = rows.flatMap(({ may }) => may).filter((name) => name !== '*');
  for (const [file, targets] of graph) {
    const own = rows.filter(({ files }) => isIn(file, files));
    const folder = file.split('/')[1] ?? '';
    if (!own.some(({ files }) => files.includes(folder))) {
      yield `${file}: ARCHITECTURE.md has no row for ${folder}`;
      continue;
    }
    const allowed = [folder, 'lib', ...own.flatMap(({ may }) => may)];
    const forbidden = own.flatMap(({ never }) => never);
    for (const target of targets) {
      const needsRow = target.endsWith('.ts') || isIn(target, named);
      if ((needsRow && !isIn(target, allowed)) || isIn(target, forbidden))
        yield `${file} may not import ${target} (ARCHITECTURE.md)`;
    }
  }
}

function* cycles(graph: Graph): Generator<string> {
  const seen = new Set<string>();
  function* visit(file: string, path: readonly string[]): Generator<string> {
    if (path.includes(file)) yield `import cycle: ${[...path.slice(path.indexOf(file)), file].join(' → ')}`;
    if (seen.has(file)) return;
    seen.add(file);
    for (const target of new Set(graph.get(file))) yield* visit(target, [...path, file]);
  }
  for (const file of graph.keys()) yield* visit(file, []);
}

const files = globSync('src/**/*.ts', { cwd: root }).toSorted();
const imports: Graph = new Map(files.map((file) => [file, importsOf(file)]));
const problems = [...forbiddenImports(imports), ...cycles(imports)];
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
