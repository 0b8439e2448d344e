// Makes the verifier page (web/verifier/), ready for any web server that sends files.
//   node scripts/build-page.mjs <folder>
import { cpSync } from 'node:fs';
import { basename, join } from 'node:path';
import { goOnInCurrentNode } from '../bin/current-node.mjs';
import { root } from './native-compile.mjs';

// The bundler needs a current one.
await goOnInCurrentNode();
const { bundleForBrowsers } = await import('./bundle-verifier.mjs');

const page = join(root, 'web/verifier');
const [folder] = process.argv.slice(2);
for (const name of ['index.html', 'verifier.css', '../style.css'])
  cpSync(join(page, name), join(folder, basename(name)));
await bundleForBrowsers(join(page, 'verifier.js'), join(folder, 'verifier.js'));
