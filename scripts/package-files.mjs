// Writes dist/.npmignore: the npm package contains the bundled commands, and only the compiled files that its exports reach.
//   node scripts/package-files.mjs [<folder instead of dist>]
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './native-compile.mjs';
import { reachedFiles } from './reached-files.mjs';

const dist = process.argv[2] ?? join(root, 'dist');
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const exported = Object.values(exports).flatMap((target) => (typeof target === 'string' ? [] : Object.values(target)));
const generated = readdirSync(join(root, 'gen'), { recursive: true }).filter((name) => name.endsWith('.ts'));

const files = reachedFiles(dist, [
  ...exported.filter((path) => !path.includes('*')).map((path) => path.replace('./dist/', '')),
  ...generated.flatMap((name) => ['js', 'd.ts'].map((extension) => join('gen', name.replace(/ts$/, extension)))),
]);
// No export imports these.
const kept = [...files, 'commands/*', 'src/app/revision', 'verifier-page/*'].map((file) => `!/${file}`);
writeFileSync(join(dist, '.npmignore'), ['*', '!*/', ...kept, ''].join('\n'));
