// `npm run image`: writes build/image, the guest agent as a folder for OS images (docs/guides/os-image.md).
//   node scripts/image.mjs [<another folder>]
import { join, resolve } from 'node:path';
import { goOnInCurrentNode } from '../bin/current-node.mjs';
import { root } from './native-compile.mjs';

// The bundler needs a current one.
await goOnInCurrentNode();
const { writeInstalledFolder } = await import('./installed-folder.mjs');

const folder = resolve(process.argv[2] ?? join(root, 'build/image'));
await writeInstalledFolder(folder, {
  programs: { 'dstack-guest-agent': { smallMemory: true } },
  precompiled: true,
  files: [
    ['deploy/image/dstack-guest-agent.toml', 'dstack-guest-agent.toml'],
    'openapi',
    'web/agent',
    'web/icon.svg',
    'web/parts.js',
    'web/style.css',
  ],
});
