// `npm run fuzz -- <target|all> --seconds N`: installs packages, builds, then runs the fuzzer.
// `npm run fuzz -- native --seconds N` runs libFuzzer on the addon's parsers.
import { build } from './setup.mjs';

if (process.argv[2] === 'native') await import('./fuzz-native.mjs');
else {
  await build();
  await import('../dist/fuzz/run.js');
}
