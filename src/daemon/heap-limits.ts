const OPTION = '--max-semi-space-size';
/** A running V8 takes no limit, but can keep the young generation at the size it has. */
const FIXED_YOUNG_GENERATION = '--semi-space-growth-factor=1';
/** A small young generation is collected so often that waking other threads costs more than their help saves. */
const SMALL_COLLECTIONS = ['--no-parallel-scavenge'] as const;
const SMALL_FOOTPRINT = [
  // After a burst of queued calls, V8 would create their kinds of objects in the old generation from then on. There
  // they keep whole requests alive, which makes every later call dearer.
  '--no-allocation-site-pretenuring',
  // Under a sudden load, finished jobs of that compiler pile up before they are freed, and malloc keeps their 10 MiB.
  '--no-maglev-destroy-on-background',
  // gRPC causes frequent full collections. After two, V8 would drop the optimized code of every protocol that has paused.
  '--retain-maps-for-n-gc=1000',
] as const;
/** By default the old generation grows to four times what is in use, and every HTTP/2 request leaves garbage there. */
const GROWTH = '--heap-growing-percent';
/** V8's flags for an agent. The launcher of OS images passes them itself (scripts/native-compile.mjs). */
export const AGENT_V8_FLAGS = [`${GROWTH}=20`, ...SMALL_FOOTPRINT, ...SMALL_COLLECTIONS] as const;

export function limitKmsHeap(): Promise<void> {
  // Without the threshold, malloc keeps the room of each audit file that was read, as in a rotation.
  const malloc = { MALLOC_ARENA_MAX: '1', MALLOC_MMAP_THRESHOLD_: String(2 ** 20) };
  return limitHeap([`${OPTION}=2`], [`${GROWTH}=35`, ...SMALL_FOOTPRINT, ...SMALL_COLLECTIONS], malloc);
}

/** The small collections of the Verifier service cost less on one thread than on several. */
export const limitVerifierHeap = (): Promise<void> => limitHeap([`${OPTION}=8`], SMALL_COLLECTIONS);

/** An agent has tighter limits, since it shares its machine's memory with the application. */
export const limitAgentHeap = (): Promise<void> =>
  limitHeap([`${OPTION}=4`], AGENT_V8_FLAGS, { MALLOC_ARENA_MAX: '1' });

/** A command keeps most of what it reads, and V8 would answer that by growing both generations far ahead. */
export const limitCommandHeap = (): Promise<void> =>
  setFlags([FIXED_YOUNG_GENERATION, `${GROWTH}=35`, ...SMALL_COLLECTIONS]);

/**
 * Limits the memory for new objects, unless the operator has. Under steady load Node doubles it every few minutes, up to
 * 128 MiB, which looks like a leak. Node takes the limit only at its start, so the process begins again, with the same id.
 */
async function limitHeap(
  startOptions: readonly string[],
  flags: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<void> {
  if (isGiven(OPTION)) return setFlags(flags);
  for (const [name, value] of Object.entries(variables)) process.env[name] ??= value;
  await restartWith(startOptions);
  await setFlags([...flags, FIXED_YOUNG_GENERATION]);
}

/** The operator's flags win. On the command line, a flag that a later V8 has dropped would keep Node from starting. */
async function setFlags(flags: readonly string[]): Promise<void> {
  const missing = flags.filter((flag) => !isGiven(flag));
  if (missing.length === 0) return;
  const { setFlagsFromString } = await import('node:v8');
  for (const flag of missing) setFlagsFromString(flag);
}

/** True when Node was started with this flag, whatever its value. */
function isGiven(flag: string): boolean {
  const given = [...process.execArgv, process.env['NODE_OPTIONS'] ?? ''].join(' ').replaceAll('_', '-');
  return given.includes(flag.replace(/^--(no-)?|=.*/g, ''));
}

/** Returns where the process cannot be replaced, or would lose a descriptor that it needs. */
async function restartWith(options: readonly string[]): Promise<void> {
  // A parent may have given it a channel for messages, and an argument may name an open file.
  if (process.channel !== undefined || process.argv.some((word) => /\/fd\/\d+$/.test(word))) return;
  const command = [process.argv0, ...options, ...process.execArgv, ...process.argv.slice(1)];
  if (process.env['LISTEN_FDS'] === undefined) {
    if (process.platform === 'linux') process.execve?.(process.execPath, command, process.env);
    return;
  }
  // Node's execve keeps only the standard streams, and the addon's also the sockets of a service manager.
  const { loadNative } = await import('../native/loader.ts');
  try {
    loadNative().execute({ path: process.execPath, argv: Buffer.from([...command, ''].join('\0')) });
  } catch {
    // The service goes on in this process, and reports a missing addon when it takes the sockets.
  }
}
