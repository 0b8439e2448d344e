// `npm test`: installs packages, builds, then runs every test that needs only Node, npm and a C++ compiler.
import { spawnSync } from 'node:child_process';
import { goOnInCurrentNode, requireUsableNode } from '../bin/current-node.mjs';
import { build, installPackages, root, tool } from './setup.mjs';

requireUsableNode();
installPackages();
await goOnInCurrentNode();
build();
const { status } = spawnSync(process.execPath, [tool('vitest', 'vitest.mjs'), 'run', ...process.argv.slice(2)], {
  cwd: root,
  stdio: 'inherit',
});
process.exit(status ?? 1);
