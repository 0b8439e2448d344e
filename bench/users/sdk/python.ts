// The part `sdk-python`: the wheel of the Python SDK beside upstream's `dstack-sdk`.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CHECKOUT } from '../../rpc/servers.ts';
import type { Bench } from '../bench.ts';
import { compareSdks } from './agent-calls.ts';

const CALLER = join(CHECKOUT, 'bench/users/sdk/programs/agent_caller.py');
/** It has the releases that the interop suite tests. */
const VERSIONS = join(CHECKOUT, 'test/interop/python/requirements.txt');
const run = promisify(execFile);

export async function bench(inputs: Bench): Promise<void> {
  const venv = join(inputs.directory, 'venv');
  const python = join(venv, 'bin/python');
  await run('python3', ['-m', 'venv', venv]);
  await run(python, ['-m', 'pip', 'install', join(CHECKOUT, 'sdk/python'), ...upstreamPackages()]);
  for (const [name, kind] of [
    ['Python', 'blocking'],
    ['Python asyncio', 'asyncio'],
  ] as const) {
    const [ours, upstream] = [
      [python, CALLER, 'dstack', kind],
      [python, CALLER, 'dstack_sdk', kind],
    ];
    await compareSdks(inputs, { name, ours, upstream, keys: 100, atMost: null });
  }
}

function upstreamPackages(): string[] {
  return readFileSync(VERSIONS, 'utf8').match(/^(?:dstack-sdk|httpx|pydantic)==\S+/gm) ?? [];
}
