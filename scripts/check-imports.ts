// `npm run lint:imports [folder]`: src/ follows the table of ARCHITECTURE.md and has no import cycle. oxlint can do
// neither: it matches specifiers as text, so `outbound/http` would be `http`, and it does not follow `import()`.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

type Graph = ReadonlyMap<string, readonly string[]>;

const root = process.argv[2] ?? dirname(import.meta.dirname);
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const quoted = (cell: string): string[] => [...cell.matchAll(/`(.+?)`/g)].map(([, name = '']) => name);
const layerOf = (path: string): string => path.replace(/^src\//, '').split('/')[0] ?? '';

/** Packages by their names, files by their paths from the root. */
function importsOf(file: string): string[] {
  const code = read(file).replaceAll(/^\s*(\/\/|\/?\*).*/gm, '');
  return [...code.matchAll(/\b(?:from |import |import\(\s*)'([^'\s]+)'/g)].map(([, name = '']) =>
    name.startsWith('.') ? join(dirname(file), name).replace(/\.js$/, '.ts') : name,
  );
}

function* forbiddenImports(graph: Graph): Generator<string> {
  const table = read('ARCHITECTURE.md').split('| folder | may import |')[1]?.split('\n\n')[0] ?? '';
  const rows = [...table.matchAll(/^\| (`.+?) \| (.+) \|$/gm)];
  const rules = new Map(rows.flatMap(([, from = '', to = '']) => quoted(from).map((name) => [name, to] as const)));
  const named = new Set(quoted(table));
  for (const [file, targets] of graph) {
    const from = layerOf(file);
    const rule = rules.get(from);
    if (rule === undefined) {
      yield `${file}: ARCHITECTURE.md has no row for ${from}`;
      continue;
    }
    for (const target of targets) {
      const to = layerOf(target);
      if (to === from || to === 'log' || !(named.has(to) || target.endsWith('.ts'))) continue;
      if (quoted(rule).includes(to) === rule.startsWith('everything but'))
        yield `${file}: ${from} may not import ${target} (ARCHITECTURE.md)`;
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
