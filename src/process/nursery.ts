const OPTION = '--max-semi-space-size';
/** By default the old generation grows to four times what is in use, and every HTTP/2 request leaves garbage there. */
const HEAP_GROWTH = '--heap-growing-percent=60';

/**
 * Limits the memory for new objects, unless the operator has. Under steady load Node doubles it every few minutes, up to
 * 128 MiB, which looks like a leak. Node takes the limit only at its start, so the process begins again, with the same id.
 */
export function limitNursery(): void {
  if (!isLimited()) restartWith([`${OPTION}=8`], process.env);
}

/** Tighter limits for an agent, which shares its machine's memory with the application. */
export async function limitAgentHeap(): Promise<void> {
  if (isLimited()) return;
  if (!needsInheritedDescriptors())
    restartWith([`${OPTION}=4`, HEAP_GROWTH], { MALLOC_ARENA_MAX: '1', ...process.env });
  // A running V8 takes no limit, but can keep the nursery at the size it has.
  const { setFlagsFromString } = await import('node:v8');
  setFlagsFromString(`--semi-space-growth-factor=1 ${HEAP_GROWTH}`);
}

function isLimited(): boolean {
  return [...process.execArgv, process.env['NODE_OPTIONS'] ?? ''].join(' ').replaceAll('_', '-').includes(OPTION);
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
