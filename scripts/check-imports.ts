// `node scripts/check-imports.ts [folder]`: src/ follows the tables of ARCHITECTURE.md, and it and the TypeScript SDK
// have no import cycle. oxlint can check neither: it matches specifiers as text, so `lib/config` would be `config`, and
// it does not follow `import()`.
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
    name.startsWith('.') ? join(dirname(file), name) : name,
  );
}

/** The quoted names in each cell of the table of ARCHITECTURE.md whose head begins with this text. */
function tableOf(head: string): string[][][] {
  const table = read('ARCHITECTURE.md').split(head)[1]?.split('\n\n')[0] ?? '';
  return [...table.matchAll(/^\|( `.+)\|$/gm)].map(([, row = '']) => row.split('|').map(quoted));
}

function* forbiddenImports(graph: Graph): Generator<string> {
  const rows = tableOf('| files | may import |').map(([files = [], may = [], never = []]) => ({ files, may, never }));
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

/** A row of the second table allows only the rows before it, whatever it names. */
function* forbiddenImportsOfCommands(graph: Graph): Generator<string> {
  const rows = tableOf('| folder of `src/cli` |').map(([folders = [], may = []]) => ({ folders, may }));
  const inCli = (path: string): string[] => (path.startsWith('src/cli/') ? [path.slice('src/cli/'.length)] : []);
  // A helper at the top has no row, and comes before all rows.
  const rankOf = (path: string): number => rows.findIndex(({ folders }) => isIn(path, folders));
  for (const [file, targets] of graph) {
    const [path] = inCli(file);
    if (path === undefined) continue;
    const rank = rankOf(path);
    if (rank < 0 && path.includes('/')) {
      yield `${file}: ARCHITECTURE.md has no row for its folder`;
      continue;
    }
    const { folders = [], may = [] } = rows[rank] ?? {};
    const own = folders.filter((folder) => isIn(path, [folder]));
    for (const target of targets.flatMap(inCli)) {
      const isHelper = rankOf(target) < 0 && !target.includes('/');
      if (isHelper || isIn(target, own)) continue;
      if (!isIn(target, may)) yield `${file} may not import src/cli/${target} (ARCHITECTURE.md)`;
      else if (rankOf(target) >= rank)
        yield `${file} imports src/cli/${target}, whose row does not come before its own`;
    }
  }
}

/** A folder of src/kms may import the folders in the rows before its own. */
function* forbiddenImportsOfKms(graph: Graph): Generator<string> {
  const folders = tableOf('| folder of `src/kms` |').map(([cell = []]) => `src/kms/${cell[0]}/`);
  const rankOf = (path: string): number => folders.findIndex((folder) => path.startsWith(folder));
  for (const [file, targets] of graph) {
    if (!file.startsWith('src/kms/')) continue;
    const rank = rankOf(file);
    if (rank < 0) yield `${file}: ARCHITECTURE.md has no row for its folder`;
    else
      for (const target of targets)
        if (rankOf(target) > rank) yield `${file} imports ${target}, whose row does not come before its own`;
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

function graphOf(folder: string): Graph {
  const files = globSync(`${folder}/**/*.ts`, { cwd: root }).toSorted();
  return new Map(files.map((file) => [file, importsOf(file)]));
}

const imports = graphOf('src');
const problems = [
  ...forbiddenImports(imports),
  ...forbiddenImportsOfCommands(imports),
  ...forbiddenImportsOfKms(imports),
  ...cycles(new Map([...imports, ...graphOf('sdk/typescript/src')])),
];
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
