import { readEnum } from '../../lib/encoding/enum.ts';

const LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'];
/** Names in files of upstream dstack. */
const ALIASES = new Map([
  ['normal', 'info'],
  ['critical', 'warn'],
  ['off', 'silent'],
]);

/** The logger's name of a level, from any case. @throws FormatError */
export function readLogLevel(text: string): string {
  const name = text.toLowerCase();
  return readEnum(ALIASES.get(name) ?? name, LEVELS);
}
