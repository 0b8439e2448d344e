// `npm run fuzz -- <target|all> --seconds N`: installs packages, builds, then runs the fuzzer.
// `npm run fuzz -- native --seconds N` runs libFuzzer on the addon's parsers.
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { sampleOf } from '../test/support/sample.ts';
import { build, root } from './setup.mjs';

const [name, ...options] = process.argv.slice(2);
if (name === 'native') await import('./fuzz-native.mjs');
else {
  await build();
  await (name === 'all' ? fuzzAll() : import('../dist/fuzz/run.js'));
}

/** Runs each target in its own process, so that memory is measured separately. */
async function fuzzAll() {
  const decoders = readdirSync(join(root, 'fuzz/targets')).map((file) => basename(file, '.ts'));
  const targets = [...sampleOf('decoders', decoders, 8), ...sampleOf('listeners', ['http1', 'http2'], 1)];
  const run = join(root, 'dist/fuzz/run.js');
  const failed = targets.filter(
    (target) => spawnSync(process.execPath, [run, target, ...options], { stdio: 'inherit' }).status !== 0,
  );
  if (failed.length > 0) console.error(`findings in: ${failed.join(' ')}`);
  process.exitCode = failed.length > 0 ? 1 : 0;
}
