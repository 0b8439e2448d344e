// `npm run bench`: installs packages, builds, then runs the benchmark.
import { build } from './setup.mjs';
import { compileSdk } from './setup/compile.mjs';

await build();
await compileSdk();
await import('../dist/bench/run.js');
