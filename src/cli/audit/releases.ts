import { setTimeout as delay } from 'node:timers/promises';
import { printable, printableJson } from '../../encoding/printable.js';
import { CommandError } from '../../errors/command-error.js';
import { logDirectories } from '../../outbound/audit/epoch-logs.js';
import { lastReleases, releasesAfter } from '../../outbound/audit/read-log.js';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.js';
import { onLog } from './log-directory.js';

export interface TailOptions {
  readonly lines: string;
  readonly follow: boolean;
  readonly json: boolean;
}

export interface ExportOptions {
  readonly appId?: string;
  readonly since?: string;
  readonly until?: string;
}

type Release = Readonly<Record<string, unknown>>;

/** Milliseconds between two looks with `--follow`. */
const FOLLOW_MS = 500;

/** `dstack audit tail`: the last releases, a line each. With `follow` it ends only with the process. */
export async function tailAudit(
  directory: string,
  { lines, follow, json }: TailOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  const print = (releases: readonly Release[]): void => {
    for (const release of releases) output.out(json ? printableJson(release) : printable(sentence(release)));
  };
  return printing(output, async () => {
    if (!/^\d{1,9}$/.test(lines)) throw new CommandError('USAGE', '--lines is no number');
    const seen = new Map<string, number>();
    let found: readonly Release[] = [];
    await onLog(directory, async (logs) => {
      for (const log of logs) {
        const last = await lastReleases(log, Math.max(1, Number(lines)));
        seen.set(log, Number(last.at(-1)?.['n'] ?? 0));
        found = [...found, ...last];
      }
    });
    print(found.slice(Math.max(0, found.length - Number(lines))));
    if (follow) await printNew(directory, seen, print);
  });
}

/** Prints releases as they come, for ever. @param seen number of the last one so far, by folder of its log */
async function printNew(
  directory: string,
  seen: Map<string, number>,
  print: (releases: readonly Release[]) => void,
): Promise<never> {
  for (; ; await delay(FOLLOW_MS))
    for (const log of await logDirectories(directory))
      for await (const releases of releasesAfter(log, seen.get(log) ?? 0)) {
        print(releases);
        if (releases.length > 0) seen.set(log, Number(releases.at(-1)?.['n']));
      }
}

/** `dstack audit export`: releases as lines of JSON. */
export async function exportAudit(
  directory: string,
  { appId, since, until }: ExportOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  return printing(output, async () => {
    const [from, to] = [timeOf('--since', since), timeOf('--until', until)];
    const app = appId?.toLowerCase().replace(/^0x/, '');
    const isWanted = ({ time, appId: id }: Release): boolean =>
      (app === undefined || id === app) &&
      (from === null || String(time) >= from) &&
      (to === null || String(time) < to);
    await onLog(directory, async (logs) => {
      for (const log of logs)
        for await (const releases of releasesAfter(log, 0))
          for (const release of releases.filter(isWanted)) output.out(printableJson(release));
    });
  });
}

/** For commands that print while they run; only errors are left to print. */
function printing(output: CommandOutput, run: () => Promise<void>): Promise<ExitStatus> {
  return printResult(output, false, async () => {
    await run();
    return { text: [], json: null };
  });
}

/** In the form of the log, whose times can be compared as text. */
function timeOf(option: string, text: string | undefined): string | null {
  if (text === undefined) return null;
  const time = Date.parse(text);
  if (Number.isNaN(time))
    throw new CommandError('USAGE', `${option} is no time, such as 2026-01-31 or 2026-01-31T08:00Z`);
  return new Date(time).toISOString();
}

function sentence({ time, release, appId, instanceId, peer, certificate }: Release): string {
  const subject =
    certificate === undefined ? '' : `  certificate ${JSON.stringify((certificate as Release)['subject'])}`;
  return `${String(time)}  ${String(release).padEnd(9)}  app ${String(appId)}  instance ${String(instanceId) || '-'}  ${String(peer)}${subject}`;
}
