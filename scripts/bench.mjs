// `npm run bench`: installs packages, builds, then runs the benchmark.
import { build } from './setup.mjs';

await build();
await import('../dist/bench/run.js');
