import { readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';

/** Relative modules named by `import`, `export … from` and `import()`. */
const IMPORTS = /(?:\bfrom\s*|\bimport\s*\(?\s*)["'](\.[^"']+)["']/g;

/**
 * Compiled files that `entries` import, directly or through others, and the entries themselves. Declarations (`.d.ts`)
 * lead to declarations.
 * @param folder where they are; paths are relative to it
 */
export function reachedFiles(folder, entries) {
  const reached = new Set(entries);
  for (const file of reached) {
    for (const [, module] of readFileSync(join(folder, file), 'utf8').matchAll(IMPORTS)) {
      const path = normalize(join(dirname(file), module));
      reached.add(file.endsWith('.d.ts') ? path.replace(/\.ts$/, '.d.ts') : path);
    }
  }
  return [...reached].sort();
}
