const OPTION = '--max-semi-space-size';
/** A small young generation is collected so often that waking other threads costs more than their help saves. */
const SMALL_COLLECTIONS = ['--no-parallel-scavenge'] as const;
const SMALL_FOOTPRINT = [
  // By default the old generation grows to four times what is in use, and every HTTP/2 request leaves garbage there.
  '--heap-growing-percent=35',
  // After a burst of queued calls, V8 would create their kinds of objects in the old generation from then on. There
  // they keep whole requests alive, which makes every later call dearer.
  '--no-allocation-site-pretenuring',
  // Under a sudden load, finished jobs of that compiler pile up before they are freed, and malloc keeps their 10 MiB.
  '--no-maglev-destroy-on-background',
] as const;
/** V8's flags for an agent. The launcher of OS images passes them itself (scripts/native-compile.mjs). */
export const AGENT_V8_FLAGS = [...SMALL_FOOTPRINT, ...SMALL_COLLECTIONS] as const;
/**
 * Node 24 suspends small collections while it marks, and keeps the 15 MiB by which a busy heap grows meanwhile. The flag
 * gives it the behaviour of Node 22. Other versions do not get it, since an unknown flag keeps Node from starting.
 */
const AGENT_START_OPTIONS = [
  `${OPTION}=4`,
  ...(process.versions.v8.startsWith('13.6.') && !isGiven('--separate-gc-phases') ? ['--no-separate-gc-phases'] : []),
];

/**
 * Limits the memory for new objects, unless the operator has. Under steady load Node doubles it every few minutes, up to
 * 128 MiB, which looks like a leak. Node takes the limit only at its start, so the process begins again, with the same id.
 */
export async function limitKmsHeap(): Promise<void> {
  if (!isGiven(OPTION)) {
    process.env['MALLOC_ARENA_MAX'] ??= '1';
    // Otherwise malloc keeps the room of each audit file that was read, as in a rotation.
    process.env['MALLOC_MMAP_THRESHOLD_'] ??= String(2 ** 20);
    restartWith(`${OPTION}=4`);
  }
  await setFlags(SMALL_FOOTPRINT);
}

/** The same for the Verifier service, whose small collections cost less on one thread than on several. */
export async function limitVerifierHeap(): Promise<void> {
  if (!isGiven(OPTION)) restartWith(`${OPTION}=8`);
  await setFlags(SMALL_COLLECTIONS);
}

/** Tighter limits for an agent, which shares its machine's memory with the application. */
export async function limitAgentHeap(): Promise<void> {
  const flags: string[] = [...AGENT_V8_FLAGS];
  if (!isGiven(OPTION)) {
    process.env['MALLOC_ARENA_MAX'] ??= '1';
    if (!needsInheritedDescriptors()) {
      if (process.env['LISTEN_FDS'] === undefined) restartWith(...AGENT_START_OPTIONS);
      else await restartWithSockets(...AGENT_START_OPTIONS);
    }
    // A running V8 takes no limit, but can keep the young generation at the size it has.
    flags.push('--semi-space-growth-factor=1');
  }
  await setFlags(flags);
}

/** The operator's flags win. On the command line, a flag that a later V8 has dropped would keep Node from starting. */
async function setFlags(flags: readonly string[]): Promise<void> {
  const missing = flags.filter((flag) => !isGiven(flag));
  // An older Node, which has been warned of, would print an error for each flag that it does not know.
  if (missing.length === 0 || Number.parseInt(process.versions.node, 10) < 24) return;
  const { setFlagsFromString } = await import('node:v8');
  for (const flag of missing) setFlagsFromString(flag);
}

/** True when Node was started with this flag, whatever its value. */
function isGiven(flag: string): boolean {
  const given = [...process.execArgv, process.env['NODE_OPTIONS'] ?? ''].join(' ').replaceAll('_', '-');
  return given.includes(flag.replace(/^--(no-)?|=.*/g, ''));
}

/** True when a restart would close a channel to the parent, or a file that an argument names. */
function needsInheritedDescriptors(): boolean {
  return process.channel !== undefined || process.argv.some((word) => /\/fd\/\d+$/.test(word));
}

function commandWith(options: readonly string[]): string[] {
  return [process.argv0, ...options, ...process.execArgv, ...process.argv.slice(1)];
}

/** Keeps only the standard streams. Returns only where the process cannot be replaced. */
function restartWith(...options: string[]): void {
  if (process.platform === 'linux') process.execve?.(process.execPath, commandWith(options), process.env);
}

/** The same with the addon's execve, which also keeps the sockets of a service manager. */
async function restartWithSockets(...options: string[]): Promise<void> {
  const { loadNative } = await import('../native/loader.js');
  try {
    loadNative().execute({ path: process.execPath, argv: Buffer.from([...commandWith(options), ''].join('\0')) });
  } catch {
    // The agent goes on in this process, and reports a missing addon when it takes the sockets.
  }
}
