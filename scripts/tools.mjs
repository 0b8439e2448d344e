// @ts-check
// `npm run tools [-- <folder of tools/> …]`: installs these tools, or all, unless they are there.
import { readdirSync } from 'node:fs';
// oxlint-disable-next-line import/no-unassigned-import -- it ends an older Node before the imports below
import '../bin/required-node.mjs';

const { installPackages } = await import('./setup/packages.mjs');

const known = readdirSync(new URL('../tools', import.meta.url)).filter((name) => !name.startsWith('.'));
const asked = process.argv.slice(2);
if (!asked.every((name) => known.includes(name))) {
  console.error(`usage: npm run tools -- [${known.join('|')}] …`);
  process.exit(2);
}
await installPackages(asked.length > 0 ? asked : known);
