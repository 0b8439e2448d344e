// `npm test -- interop`: real clients in several languages against a running KMS and guest agent
// (test/interop/README.md).
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { clients } from '../test/interop/clients.mjs';
import { collect, toolchain } from '../test/interop/process.mjs';
import { PLATFORMS, startSystem } from '../test/interop/system.mjs';
import { isSampled, sampleOf } from '../test/support/sample.ts';
import { root } from './setup.mjs';

const CLIENT_MS = 180_000;

/**
 * Prepares all clients concurrently: compiling the Rust one takes most of the time. Rejects with the list of missing
 * toolchains, or of all failures.
 */
async function prepareAll() {
  const work = join(root, 'build', 'interop');
  mkdirSync(work, { recursive: true });
  const all = clients(root, work).filter(({ name, oneRunIn = 1 }) => isSampled(name, oneRunIn));
  await every(all.map(({ needs }) => toolchain(needs)));
  return every(
    all.map(async ({ name, prepare, everyPlatform = false }) => {
      const started = performance.now();
      const command = await prepare();
      console.error(`prepared ${name} in ${seconds(started)}`);
      return { name, command, everyPlatform };
    }),
  );
}

async function every(promises) {
  const settled = await Promise.allSettled(promises);
  const failed = settled.filter(({ status }) => status === 'rejected').map(({ reason }) => reason.message);
  if (failed.length > 0) throw new Error(failed.join('\n'));
  return settled.map(({ value }) => value);
}

const seconds = (started) => `${((performance.now() - started) / 1000).toFixed(1)} s`;

/** Runs one client. Returns the number of passed checks; throws when one failed, or when there were none. */
async function runClient({ name, command }, system, platform) {
  const started = performance.now();
  const { ended, output } = await collect(command, { env: { INTEROP_SYSTEM: system.file }, timeout: CLIENT_MS });
  const passed = output.match(/^ok - /gm)?.length ?? 0;
  if (ended !== 0 || passed === 0 || /^not ok - /m.test(output)) {
    console.log(`FAILED  ${platform}, ${name}\n${output}\nwhat the system said last:\n${system.log()}`);
    throw new Error(`${name} ended with ${ended} after ${passed} checks`);
  }
  console.log(`ok  ${platform}, ${name}: ${passed} checks in ${seconds(started)}`);
  return passed;
}

/** Runs `prepared` clients against a system of their own. Returns the number of passed checks. */
async function runAll(prepared, platform) {
  const system = await startSystem(root, platform);
  const interrupted = () => void system.stop().finally(() => process.exit(130));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, interrupted);
  let passed = 0;
  try {
    for (const client of prepared) passed += await runClient(client, system, platform);
    return passed;
  } finally {
    for (const signal of ['SIGINT', 'SIGTERM']) process.off(signal, interrupted);
    await system.stop();
  }
}

async function main() {
  const prepared = await prepareAll();
  let passed = 0;
  const others = PLATFORMS.filter((platform) => platform !== 'tdx');
  for (const platform of ['tdx', ...sampleOf('interop platforms', others, 1)]) {
    const chosen = prepared.filter(({ everyPlatform }) => everyPlatform || platform === 'tdx');
    passed += await runAll(chosen, platform);
  }
  console.log(`${passed} passed, 0 failed`);
}

await main().catch((error) => {
  console.error(`interop: ${error.message}`);
  process.exitCode = 1;
});
