/** Node options that expose memory or allow a debugger. */
const REVEALING = /--(inspect(-brk|-wait)?(?![-\w])|heapsnapshot-|heap-prof|report-|tls-keylog)[^\s']*/g;

/** What a process was started with. */
export type Launch = Pick<NodeJS.Process, 'execArgv' | 'env'>;

/** null without any. Node drops the quotes in NODE_OPTIONS, and takes `_` for `-` in a name. */
export function revealingOptions({ execArgv, env }: Launch): readonly string[] | null {
  return [...execArgv, env['NODE_OPTIONS'] ?? '']
    .join(' ')
    .replaceAll(/["\\]/g, '')
    .replaceAll(/--[\w-]+/g, (name) => name.replaceAll('_', '-'))
    .match(REVEALING);
}
