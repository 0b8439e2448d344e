import type { DotenvEntry } from '../../lib/encoding/dotenv.ts';
import { Groups, listed } from '../shared/compose/warnings/application.ts';

// Nobody can look at a sealed value, so `env seal` says beforehand where one may not be what was meant. A warning names
// variables and never quotes a value.

const SINGLE_QUOTES = 'If that is meant, put the value in single quotes, on which all readers agree';

/** @param text the file, with its own line ends */
export function valueWarnings(entries: readonly DotenvEntry[], text: string): string[] {
  const found = new Groups();
  const last = new Map(entries.map((entry) => [entry.name, entry]));
  const hasCarriageReturns = text.includes('\r\n');
  for (const entry of last.values())
    for (const warning of [composeDifference(entry, hasCarriageReturns), bootDifference(entry.value)])
      if (warning !== null) found.add(warning, entry.name);
  const warnings = [...found].map(([warning, names]) => `${listed(names, 32)}: ${warning}`);
  if (/\r(?!\n)./.test(text))
    warnings.push('lines end with CR alone, and Compose would read them as one; save the file with LF');
  return warnings;
}

/** Null if Compose gives the line the same value. */
function composeDifference({ value, written }: DotenvEntry, hasCarriageReturns: boolean): string | null {
  const start = written.replace(/^[ \t\v\f\u0085\u00a0]+/, '');
  const quote = start.charAt(0);
  if (quote === '`') return `sealed without the backticks, which Compose would keep. ${SINGLE_QUOTES}`;
  if (quote === "'" && /(?<!\\)(\\\\)*\\'$/.test(start.slice(-256)))
    return 'sealed with its last backslash, which for Compose escapes the quote; use double quotes and write \\\\';
  const unescaped = quote === '"' ? start.replaceAll(/\\[$"\\]/g, '-') : value;
  if (quote !== "'" && /\$[${A-Za-z_]/.test(unescaped))
    return `sealed with its $ as written, but Compose would expand it. ${SINGLE_QUOTES}; otherwise write the value out`;
  if (quote === '"' && /\\([abfv]|0[0-3][0-7]{2})/.test(unescaped))
    return `sealed with its backslash, which Compose would take for an escape. ${SINGLE_QUOTES}`;
  if (quote === '"' && unescaped.includes('\\0'))
    return `sealed with its \\0, of which Compose would drop the 0. ${SINGLE_QUOTES}`;
  if (quote === '"' || quote === "'")
    return hasCarriageReturns && start.includes('\n')
      ? 'sealed with LF between its lines, where Compose would keep the CR LF of the file'
      : null;
  if (trimmedAsInGo(start.split(' #', 1).join('')) === value) return null;
  return 'sealed without the comment or blanks around it, which Compose would take for part of the value; put the value in single quotes';
}

function trimmedAsInGo(text: string): string {
  let end = text.length;
  while (/\p{White_Space}/u.test(text.charAt(end - 1))) end--;
  return text.slice(0, end);
}

/**
 * The boot flow writes the values into an `EnvironmentFile` of systemd, and does not escape a backslash or a CR there
 * (notes/guest-agent.md section 14). Null if the value survives that.
 */
function bootDifference(value: string): string | null {
  const remedy = 'Encode the value, as with base64; `dstack run` gives it unchanged';
  if (/\p{Noncharacter_Code_Point}/u.test(value))
    return `systemd refuses one of its characters, and a machine then starts no container. ${remedy}`;
  if (/\\("|$)/.test(value))
    return `on a machine, a backslash before " or at the end garbles this value, and may garble others. ${remedy}`;
  if (value.includes('\\\\')) return `on a machine, the container gets one backslash for two. ${remedy}`;
  if (value.includes('\n'))
    return `on a machine, the container gets a backslash and an n for each line break. ${remedy}`;
  const isQuoted = /[ \t|&;<>()$`\\"']/.test(value);
  return value.includes('\r') && !isQuoted ? `on a machine, the value ends at its CR. ${remedy}` : null;
}
