// The one line on standard error that says what a command is busy with. Only a terminal gets it.
import { writeSync } from 'node:fs';
import { isatty } from 'node:tty';
import { printable } from '../lib/encoding/printable.ts';

/** Milliseconds for which work must have lasted, and the command must have printed nothing. */
const PATIENCE_MS = 1_000;
const REDRAW_MS = 250;
const STDERR = 2;
const ERASE = '\r\u001b[K';

/** Says what the work is at. It must hold no secret. While any work says null, there is no line. */
type Description = string | (() => string | null);

interface ProgressOptions {
  /** True if the work prints all the time. The line then gives way to standard output only if that is a terminal. */
  readonly isStreaming?: boolean;
}

interface Task extends ProgressOptions {
  readonly description: Description;
  readonly beganAt: number;
}

/** In the order in which they began. */
const tasks = new Set<Task>();
let shown = '';
let printedAt = -Infinity;
let stopWatching = (): void => undefined;

/**
 * Runs `work`, and shows its description once it has lasted. Of several such tasks, the line shows the one that began
 * last. It is erased before the process prints anything, and when the work ends.
 */
export async function withProgress<T>(
  description: Description,
  work: () => Promise<T>,
  options: ProgressOptions = {},
): Promise<T> {
  if (!isatty(STDERR) || process.env['TERM'] === 'dumb') return work();
  const task = { ...options, description, beganAt: performance.now() };
  if (tasks.size === 0) stopWatching = watch();
  tasks.add(task);
  try {
    drawProgress();
    return await work();
  } finally {
    tasks.delete(task);
    drawProgress();
    if (tasks.size === 0) stopWatching();
  }
}

/** For work that waits for events or for a person. The line would never go, or would overwrite a prompt. */
export const withoutProgress = <T>(work: () => Promise<T>): Promise<T> => withProgress(() => null, work);

/** Brings the line up to date. Call it before work that holds up the timers. */
export function drawProgress(): void {
  show(lineAt(performance.now()));
}

function lineAt(now: number): string {
  const described = [...tasks].map(({ description, beganAt }) => ({
    text: typeof description === 'string' ? description : description(),
    ms: now - beganAt,
  }));
  const task = described.findLast(({ ms }) => ms >= PATIENCE_MS);
  if (task === undefined || now - printedAt < PATIENCE_MS || described.some(({ text }) => text === null)) return '';
  // A line that wraps could not be erased.
  const width = (process.stderr.columns || 80) - 1;
  return printable(`  ${task.text} (${Math.floor(task.ms / 1000)} s)`).slice(0, width);
}

function show(line: string): void {
  if (line === shown) return;
  shown = line;
  try {
    // The cursor waits at the left, so that the output of another program covers the line, and does not continue it.
    writeSync(STDERR, line === '' ? ERASE : `${ERASE}${line}\r`);
  } catch {
    // The work goes on when its terminal has gone.
  }
}

/** Redraws the line, and erases it before any output and at the exit. Returns the function that ends this. */
function watch(): () => void {
  const erase = (): void => show('');
  const timer = setInterval(drawProgress, REDRAW_MS).unref();
  const releases = [process.stdout, process.stderr].map(giveWayTo);
  process.once('exit', erase);
  return () => {
    clearInterval(timer);
    for (const release of releases) release();
    process.off('exit', erase);
  };
}

/** Commands and libraries print from many places, so the stream itself erases the line. A pipe may lead to the terminal too. */
function giveWayTo(stream: NodeJS.WriteStream): () => void {
  const write = stream.write.bind(stream);
  stream.write = ((...args: Parameters<typeof write>): boolean => {
    if (stream.isTTY || !tasks.values().some(({ isStreaming }) => isStreaming)) {
      printedAt = performance.now();
      show('');
    }
    return write(...args);
  }) as typeof write;
  return () => void Reflect.deleteProperty(stream, 'write');
}
