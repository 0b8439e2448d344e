// Fails on source files above 400 lines and with --long lists those above 250. Generated code and tables of test
// vectors are exempt.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';

const REFUSE = 400;
const LOOK_TWICE = process.argv.includes('--long') ? 250 : REFUSE;
let failed = false;
for (const folder of ['src', 'native', 'test', 'bench', 'fuzz', 'scripts', 'sdk']) {
  for (const entry of readdirSync(join(root, folder), { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath ?? entry.path, entry.name);
    if (
      !entry.isFile() ||
      !/\.(ts|mjs|cc|h|py|go|rs)$/.test(entry.name) ||
      path.includes('node_modules') ||
      /\/(target|dist)\//.test(path)
    )
      continue;
    const lines = readFileSync(path, 'utf8').split('\n').length - 1;
    if (lines > LOOK_TWICE)
      console.log(`${lines > REFUSE ? 'too long' : 'look twice'}: ${path.slice(root.length + 1)} has ${lines} lines`);
    failed ||= lines > REFUSE;
  }
}
process.exit(failed ? 1 : 0);
