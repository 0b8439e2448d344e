// `npm run image`: writes build/image, the guest agent as a folder for OS images (docs/guides/os-image.md). With --lean it
// has no simulator. Both builds have that place, so that the recipes in deploy/image take the one that was made last.
//   node scripts/image.mjs [--lean] [<another folder>]
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { writeInstalledFolder } from './installed-folder.mjs';
import { root } from './native-compile.mjs';

const { values, positionals } = parseArgs({ options: { lean: { type: 'boolean' } }, allowPositionals: true });
await writeInstalledFolder(resolve(positionals[0] ?? join(root, 'build/image')), values.lean ? 'agent-lean' : 'agent');
