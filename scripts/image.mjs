// `npm run image`: writes build/image, the guest agent as a folder for OS images (docs/guides/os-image.md). With --lean it
// has no simulator. Both builds have that place, so that the recipes in deploy/image take the one that was made last.
//   node scripts/image.mjs [--lean] [<another folder>]
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { goOnInCurrentNode } from '../bin/current-node.mjs';
import { root } from './native-compile.mjs';

// The bundler needs a current one.
await goOnInCurrentNode();
const { writeInstalledFolder } = await import('./installed-folder.mjs');

const { values, positionals } = parseArgs({ options: { lean: { type: 'boolean' } }, allowPositionals: true });
await writeInstalledFolder(resolve(positionals[0] ?? join(root, 'build/image')), values.lean ? 'agent-lean' : 'agent');
