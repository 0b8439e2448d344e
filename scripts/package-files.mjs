// Writes dist/.npmignore: the npm package contains the bundles, and only the compiled files that its exports reach.
// It runs at the end of a compilation, when the bundles have just been made anew.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { root } from './native-compile.mjs';
import { reachedFiles } from './reached-files.mjs';

const dist = join(root, 'dist');
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const pathsIn = (target) => (typeof target === 'string' ? [target] : Object.values(target).flatMap(pathsIn));
const generated = readdirSync(join(root, 'gen'), { recursive: true }).filter((name) => name.endsWith('.ts'));

const files = reachedFiles(dist, [
  ...pathsIn(exports)
    .filter((path) => path.startsWith('./dist/') && !path.includes('*'))
    .map((path) => path.replace('./dist/', '')),
  ...generated.flatMap((name) => ['js', 'd.ts'].map((extension) => join('gen', name.replace(/ts$/, extension)))),
]);
// No export imports these.
const bundles = ['commands', 'agent-container'].flatMap((folder) =>
  readdirSync(join(dist, folder)).map((name) => `${folder}/${name}`),
);
const others = ['src/app/revision', 'verifier-page/index.html', 'verifier-page/third-party-licenses.txt'];
// npm tries each rule on each file, and a rule for each name would take it half a minute. So a folder gets one rule.
const kept = [...files, ...bundles, ...others];
const namesIn = (folder) => kept.filter((file) => dirname(file) === folder).map((file) => basename(file));
const folders = new Set(kept.map((file) => dirname(file)));
const rules = [...folders].map((folder) => `!/${folder}/@(${namesIn(folder).join('|')})`);
writeFileSync(join(dist, '.npmignore'), ['*', ...rules, ''].join('\n'));
