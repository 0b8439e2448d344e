import { DstackError } from '../errors/base.ts';
import { parseBase64 } from './base64.ts';

/** The text is not valid PEM (RFC 7468) or holds more blocks than allowed. */
export class PemError extends DstackError<'PEM_MALFORMED'> {
  constructor(message: string) {
    super('PEM_MALFORMED', message);
  }
}

/** One PEM block: LF line ends, 64 columns, a trailing newline. `label` is e.g. "CERTIFICATE". */
export function encodePem(label: string, der: Uint8Array): string {
  const base64 = Buffer.from(der.buffer, der.byteOffset, der.length).toString('base64');
  const lines = Buffer.allocUnsafe(Math.ceil(base64.length / 64) + base64.length);
  const start = lines.length - base64.length;
  lines.write(base64, start, 'latin1');
  breakLines(lines, start);
  return `-----BEGIN ${label}-----\n${lines.toString('latin1')}-----END ${label}-----\n`;
}

/** Moves the text from `start` on to the front, in lines. Joining strings would allocate four times its size. */
function breakLines(text: Uint8Array, start: number): void {
  for (let from = start, to = 0; from < text.length; from += 64) {
    const end = Math.min(from + 64, text.length);
    text.copyWithin(to, from, end);
    to += end - from;
    text[to++] = 0x0a;
  }
}

/**
 * Contents of the blocks labelled `label`, in order. Text around the blocks, and blocks of other labels,
 * are passed over as every PEM reader does; the blocks themselves are read strictly.
 * @throws PemError when there is none, more than `maxCount`, or one is not well-formed.
 */
export function decodePem(text: string, label: string, maxCount: number): [Uint8Array, ...Uint8Array[]] {
  const begin = `-----BEGIN ${label}-----`;
  const end = `-----END ${label}-----`;
  const found: Uint8Array[] = [];
  for (let at = text.indexOf(begin); at >= 0; at = text.indexOf(begin, at)) {
    if (found.length >= maxCount) throw new PemError(`more than ${maxCount} ${label} blocks`);
    const close = text.indexOf(end, at);
    if (close < 0) throw new PemError(`${label} block without an end`);
    const der = blockContent(text.slice(at + begin.length, close));
    if (der === null || der.length === 0) throw new PemError(`${label} block is not base64`);
    found.push(der);
    at = close + end.length;
  }
  const [first, ...others] = found;
  if (first === undefined) throw new PemError(`no ${label} block`);
  return [first, ...others];
}

/** Decodes base64 text that may contain white space; null for anything else. */
function blockContent(text: string): Uint8Array | null {
  const lines = text.replaceAll('\n', '');
  return parseBase64(lines) ?? parseBase64(lines.replaceAll(/[ \t\r]/g, ''));
}
