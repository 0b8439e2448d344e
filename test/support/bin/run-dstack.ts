import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { DSTACK } from './command.ts';

export interface Ended {
  readonly status: number | null;
  readonly stdout: Buffer;
  readonly stderr: string;
}

/** Runs a command that ends by itself, as a process with pipes. */
export async function dstack(
  args: readonly string[],
  { input = '' }: { readonly input?: string } = {},
): Promise<Ended> {
  const child = spawn(process.execPath, [DSTACK, ...args], { stdio: 'pipe' });
  const collect = (stream: NodeJS.ReadableStream): Buffer[] => {
    const chunks: Buffer[] = [];
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    return chunks;
  };
  const [stdout, stderr] = [collect(child.stdout), collect(child.stderr)];
  child.stdin.end(input);
  const [status] = (await once(child, 'close')) as [number | null];
  return { status, stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString('utf8') };
}
