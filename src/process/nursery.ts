const OPTION = '--max-semi-space-size';
/** V8's flags for an agent. The launcher of OS images passes them itself (scripts/native-compile.mjs). */
export const AGENT_GC_FLAGS = [
  // By default the old generation grows to four times what is in use, and every HTTP/2 request leaves garbage there.
  '--heap-growing-percent=35',
  // A small nursery is collected so often that waking other threads costs more than their help saves.
  '--no-parallel-scavenge',
  '--no-concurrent-array-buffer-sweeping',
  '--no-minor-gc-task',
] as const;

/**
 * Limits the memory for new objects, unless the operator has. Under steady load Node doubles it every few minutes, up to
 * 128 MiB, which looks like a leak. Node takes the limit only at its start, so the process begins again, with the same id.
 */
export function limitNursery(): void {
  if (!isGiven(OPTION)) restartWith([`${OPTION}=8`], process.env);
}

/** Tighter limits for an agent, which shares its machine's memory with the application. The operator's flags win. */
export async function limitAgentHeap(): Promise<void> {
  const flags: string[] = AGENT_GC_FLAGS.filter((flag) => !isGiven(flag));
  if (!isGiven(OPTION)) {
    if (!needsInheritedDescriptors()) restartWith([`${OPTION}=4`], { MALLOC_ARENA_MAX: '1', ...process.env });
    // A running V8 takes no limit, but can keep the nursery at the size it has.
    flags.push('--semi-space-growth-factor=1');
  }
  if (flags.length === 0) return;
  // On the command line, a flag that a later V8 has dropped would keep Node from starting.
  const { setFlagsFromString } = await import('node:v8');
  for (const flag of flags) setFlagsFromString(flag);
}

/** True when Node was started with this flag, whatever its value. */
function isGiven(flag: string): boolean {
  const given = [...process.execArgv, process.env['NODE_OPTIONS'] ?? ''].join(' ').replaceAll('_', '-');
  return given.includes(flag.replace(/^--(no-)?|=.*/g, ''));
}

/** A restart keeps only the standard streams. */
function needsInheritedDescriptors(): boolean {
  const { argv, channel, env } = process;
  return env['LISTEN_FDS'] !== undefined || channel !== undefined || argv.some((word) => /\/fd\/\d+$/.test(word));
}

/** Returns only where the process cannot be replaced. */
function restartWith(options: readonly string[], env: NodeJS.ProcessEnv): void {
  const { argv, argv0, execArgv, execPath, platform } = process;
  if (platform === 'linux') process.execve?.(execPath, [argv0, ...options, ...execArgv, ...argv.slice(1)], env);
}
