import { type ChildProcessWithoutNullStreams, spawn, type SpawnOptionsWithoutStdio } from 'node:child_process';

export const [CTRL_C, CTRL_Q, CTRL_S] = ['\x03', '\x11', '\x13'];

/** Runs a command on a pseudo-terminal, with util-linux's `script`. Standard input is the keyboard. */
export function spawnOnTerminal(
  command: string,
  options: SpawnOptionsWithoutStdio = {},
): ChildProcessWithoutNullStreams {
  const env = { ...(options.env ?? process.env), SHELL: '/bin/bash' };
  const child = spawn('script', ['-qefc', `exec ${command}`, '/dev/null'], { ...options, env });
  // A key may be pressed while the command ends.
  child.stdin.on('error', () => undefined);
  return child;
}

/** The lines that remain on a terminal after this output. It knows the return, and the erasing of a line's rest. */
export function screenAfter(output: string): string[] {
  const overwrite = (line: string, part: string): string =>
    part.startsWith('\u001b[K') ? part.slice(3) : part + line.slice(part.length);
  return output.split('\n').map((line) => line.split('\r').reduce(overwrite, ''));
}
