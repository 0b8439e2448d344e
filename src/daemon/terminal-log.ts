import { fstatSync } from 'node:fs';
import { isatty } from 'node:tty';
import { printable } from '../lib/encoding/printable.ts';

/** A line of the logger. */
interface Entry {
  readonly level: number;
  readonly time: number;
  readonly msg?: string;
  readonly [field: string]: unknown;
}

const WARN = 40;
const ENVELOPE = new Set(['level', 'time', 'pid', 'hostname', 'msg']);

/** The warnings of the simulator and of each replaced trust anchor, which all say the same. */
const SIMULATION =
  /^(DEVELOPMENT PLATFORM: |Its evidence is signed by |Verifiers refuse it unless |the [\w -]+ trust anchor is not the vendor's)/;
const SIMULATED = 'unsafe: simulated hardware is allowed, so evidence proves nothing; use this for nothing real';

/** True if standard error is a pseudo-terminal. A VM's console does not count, because the host collects it as a log. */
export function isReadByPerson(): boolean {
  if (!isatty(2)) return false;
  // Linux gives pseudo-terminals the major numbers 136 to 143.
  const major = (fstatSync(2).rdev >> 8) & 0xfff;
  return process.platform !== 'linux' || (major >= 136 && major <= 143);
}

/** Puts the logger's JSON lines into words. It holds nothing back, so a start that hangs has shown its warnings. */
export class TerminalLog {
  readonly #write: (text: string) => void;
  readonly #showsAll: () => boolean;
  #hasSaidSimulated = false;
  #isStarting = true;

  /** @param showsAll true to fold and shorten nothing */
  constructor(write: (text: string) => void, showsAll: () => boolean) {
    this.#write = write;
    this.#showsAll = showsAll;
  }

  write(json: string): void {
    // `dstack audit` finds records by their member, so a caller's text must not be able to put that into another line.
    const line = this.#words(JSON.parse(json) as Entry)?.replaceAll('"record":', '"record" :');
    if (line !== undefined) this.#write(`${printable(line)}\n`);
  }

  announce(lines: readonly string[]): void {
    this.#isStarting = false;
    this.#write(`\n${lines.map(printable).join('\n')}\n\n`);
  }

  #words(entry: Entry): string | null {
    if (this.#showsAll()) return eventLine(entry);
    const { level, msg = '' } = entry;
    if (SIMULATION.test(msg)) {
      const line = this.#hasSaidSimulated ? null : SIMULATED;
      this.#hasSaidSimulated = true;
      return line;
    }
    if ('weakChoices' in entry) return `unsafe: ${msg}`;
    // The announcement has the addresses. The first reading of a file lists all of it as changes.
    const isRepeated =
      /^serving( the KMS| the Verifier| Onboard|$)/.test(msg) || (this.#isStarting && 'changes' in entry);
    if (level < WARN && isRepeated) return null;
    return eventLine(msg === 'call' ? callEntry(entry) : entry);
  }
}

function callEntry({ procedure, peer, code, durationMs, door: _door, platform: _platform, ...rest }: Entry): Entry {
  const method = String(procedure).replace(/^plain|^[\w.]*\./, '');
  return { ...rest, msg: `${method} from ${String(peer)}: ${String(code)} in ${Math.round(Number(durationMs))} ms` };
}

/** The time, the message, and the fields that the message does not state. The result is not escaped. */
export function eventLine(entry: Entry): string {
  const { level, time, msg = '' } = entry;
  const words = new Set(msg.split(/[,;:]? /));
  const isStated = (value: unknown): boolean =>
    typeof value === 'object' ? Object.values(value ?? {}).every(isStated) : words.has(String(value));
  const details = Object.entries(entry)
    .filter(([name, value]) => !ENVELOPE.has(name) && !isStated(value))
    .map(([name, value]) => `${name}: ${[value].flat().map(textOf).join(', ')}`);
  const severity = level > WARN ? 'error: ' : level === WARN ? 'warning: ' : '';
  const clock = new Date(time).toTimeString().slice(0, 8);
  return `${clock} ${severity}${msg}${details.length === 0 ? '' : ` (${details.join('; ')})`}`;
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));
