// `npm run cloud -- <name>`: starts a simulated cloud, and keeps it until Ctrl-C. Clouds of other names can run beside it.
// `npm run cloud -- <name> [--root] <command>` runs a command on its laptop.
import { dirname, resolve } from 'node:path';
import { enterLaptop, keepLaptop } from './machine/by-hand.ts';
import { fail } from './machine/cache.ts';
import { buildCloudImages } from './machine/cloud-images.ts';
import { requireTools } from './machine/site.ts';

const PROGRAM = ['--import', './test/support/machine/guest/resolve.ts', 'test/support/machine/cloud/by-hand.ts'];

process.chdir(dirname(import.meta.dirname));
const [name = '', ...words] = process.argv.slice(2);
if (!/^\w[\w-]*$/.test(name)) fail('usage: npm run cloud -- <name> [[--root] <command>]');
const home = resolve('build/clouds', name);
requireTools();
if (words.length > 0) process.exit(enterLaptop(home, words, `npm run cloud -- ${name}`));
buildCloudImages();
process.exit(await keepLaptop(home, PROGRAM));
