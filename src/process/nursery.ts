const OPTION = '--max-semi-space-size';
const MIB = 8;

/**
 * Limits the memory for new objects, unless the operator has. Under steady load Node doubles it every few minutes, up to
 * 128 MiB, which looks like a leak. Node takes the limit only at its start, so the process begins again, with the same id.
 */
export function limitNursery(): void {
  const { argv, argv0, env, execArgv, execPath, platform } = process;
  const given = [...execArgv, env['NODE_OPTIONS'] ?? ''].join(' ').replaceAll('_', '-');
  if (platform !== 'linux' || given.includes(OPTION)) return;
  process.execve?.(execPath, [argv0, `${OPTION}=${MIB}`, ...execArgv, ...argv.slice(1)], env);
}
