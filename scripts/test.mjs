// `npm test`: installs packages, builds, then runs the quick suites. Arguments choose among the slow ones too.
import { spawnSync } from 'node:child_process';
import { build, root, tool } from './setup.mjs';

await build();
const choice = process.argv.length > 2 ? process.argv.slice(2) : ['--mode', 'quick'];
const { status } = spawnSync(process.execPath, [tool('vitest', 'vitest.mjs'), 'run', ...choice], {
  cwd: root,
  stdio: 'inherit',
});
process.exit(status ?? 1);
