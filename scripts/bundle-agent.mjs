// @ts-check
// Writes the bundle that the npm package has for `dstack build-agent`.
import { join } from 'node:path';
import { root } from './native-compile.mjs';
import { writeBundle } from './write-bundle.mjs';

await writeBundle(join(root, 'dist/agent-container'), 'agent-container');
