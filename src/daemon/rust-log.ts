const LEVELS: Readonly<Record<string, string>> = {
  off: 'silent',
  error: 'error',
  warn: 'warn',
  info: 'info',
  debug: 'debug',
  trace: 'trace',
};

/**
 * The log level for the whole process in the variable RUST_LOG, which the units of upstream's images set: `warn` of
 * `warn,rocket=off`. null without one.
 */
export function rustLogLevel(text: string | undefined): string | null {
  const levels = (text ?? '').split(',').map((directive) => LEVELS[directive.trim().toLowerCase()]);
  return levels.findLast((level) => level !== undefined) ?? null;
}
