// `npm run lint -- tests`: test/ mirrors src/ (or a folder of the repository, such as fuzz/), and holds nothing but tests
// outside test/support, test/interop and test/vectors.
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { root } from './setup.mjs';

const tests = join(root, 'test');
const problems = readdirSync(tests, { recursive: true, withFileTypes: true })
  .filter((entry) => entry.isFile())
  .map((entry) => relative(tests, join(entry.parentPath, entry.name)))
  .filter((path) => !/^(support|interop|vectors)\//.test(path))
  .flatMap((path) => {
    if (/\.(ts|mts|mjs|cc)$/.test(path) && !path.endsWith('.test.ts'))
      return [`test/${path} is no test: it belongs in test/support`];
    const folder = dirname(path.replace(/^conformance\//, ''));
    // Their tests are of the whole product.
    if (['cloud', 'machine', 'dependencies', 'upstream', 'upstream/programs'].includes(folder)) return [];
    if (existsSync(join(root, 'src', folder)) || existsSync(join(root, folder))) return [];
    return [`test/${path}: there is no src/${folder}`];
  });
for (const problem of problems) console.error(problem);
process.exit(problems.length === 0 ? 0 : 1);
