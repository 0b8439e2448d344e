// `npm run laptop`: boots a test machine with Docker, Compose and this checkout, and keeps it until Ctrl-C.
// `npm run laptop -- [--root] <command>` runs a command in it.
import { dirname, resolve } from 'node:path';
import { enterLaptop, keepLaptop } from './machine/by-hand.ts';
import { requireTools } from './machine/site.ts';

const PROGRAM = `import { startLaptop } from './test/support/machine/laptop.ts';
  await startLaptop('laptop', process.argv[1]);
  console.log('ready: \`npm run laptop -- bash\` opens a shell, and ' + process.argv[1] + ' is its home');`;

process.chdir(dirname(import.meta.dirname));
requireTools();
const [home, words] = [resolve('build/laptop'), process.argv.slice(2)];
if (words.length > 0) process.exit(enterLaptop(home, words, 'npm run laptop'));
process.exit(await keepLaptop(home, ['--input-type=module', '--eval', PROGRAM]));
