// The part `sdk-rust`: the packed crate. Upstream's takes minutes to compile, so its TypeScript SDK is the yardstick.
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CHECKOUT } from '../../rpc/servers.ts';
import type { Bench } from '../bench.ts';
import { compareSdks } from './agent-calls.ts';
import { upstreamSdk } from './node-programs.ts';

/** It outlasts the run, so that the dependencies are compiled once. */
const WORK = join(CHECKOUT, 'build/bench-rust');
const [SDK, CALLER] = ['sdk/rust', 'bench/users/sdk/programs/rust'];
const run = promisify(execFile);

export async function bench(inputs: Bench): Promise<void> {
  const [ours, upstream] = [[await compileCaller(inputs.directory)], await upstreamSdk(inputs)];
  const upstreamName = "upstream's TypeScript";
  await compareSdks(inputs, { name: 'Rust', ours, upstream, upstreamName, keys: 400, atMost: null });
}

/** The caller names the SDK by its path in the checkout, so the crate is unpacked at that path below `WORK`. */
async function compileCaller(directory: string): Promise<string> {
  const pack = ['package', '--no-verify', '--allow-dirty', '--exclude-lockfile', '--target-dir', directory];
  await run('cargo', pack, { cwd: join(CHECKOUT, SDK) });
  rmSync(join(WORK, SDK), { recursive: true, force: true });
  mkdirSync(join(WORK, SDK), { recursive: true });
  // Cargo would take the fixed times of a crate's files for unchanged sources.
  const unpack = 'tar -xzmf "$0"/package/*.crate --strip-components 1';
  await run('sh', ['-c', unpack, directory], { cwd: join(WORK, SDK) });
  cpSync(join(CHECKOUT, CALLER), join(WORK, CALLER), { recursive: true });
  await run('cargo', ['build', '--release', '--target-dir', join(WORK, 'target')], { cwd: join(WORK, CALLER) });
  return join(WORK, 'target/release/agent-caller');
}
