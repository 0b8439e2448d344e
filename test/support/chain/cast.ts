import { execFile } from 'node:child_process';
import { delimiter, dirname } from 'node:path';
import { promisify } from 'node:util';
import { foundryProgram } from '../../../src/cli/dev/chain/anvil.ts';
import { OWNER } from '../../../src/cli/dev/chain/development-chain.ts';
import type { TestChain } from './test-chain.ts';

/** Runs the output of `dstack chain` with the real `cast`. @returns the receipts as it prints them */
export async function runScript({ chain }: TestChain, lines: readonly string[]): Promise<string> {
  const PATH = [dirname(foundryProgram('cast')), process.env['PATH']].join(delimiter);
  const args = ['-c', lines.join('\n'), 'sh', '--unlocked', '--rpc-url', chain.url];
  return (await promisify(execFile)('sh', args, { env: { PATH, ETH_FROM: OWNER } })).stdout;
}
