import { StringDecoder } from 'node:string_decoder';
import { stripVTControlCharacters } from 'node:util';
import type { LogQuery, LogRenderer } from '../containers.ts';
import type { PlainResponse } from '../../http/rest/plain-route.ts';

/** A request for a log: which part of it, and in which form. */
export interface LogRequest extends LogQuery {
  readonly renderer: LogRenderer;
}

const FLAGS = ['follow', 'timestamps', 'text', 'bare', 'ansi'] as const;
const UNITS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3_600, d: 86_400 };
/** An escape sequence of ECMA-48 without its end: a control sequence, an operating system command, or a short one. */
// oxlint-disable-next-line no-control-regex
const OPEN_ESCAPE = /\u001B(\[[0-?]*[ -/]*|\][^\u0007\u001B\n]*\u001B?|[ -/]*)$/;
const MAX_ESCAPE_CHARS = 4096;

/**
 * Reads the query of `/logs/<container>` (notes/guest-agent.md section 9.3). Returns the response for a wrong one:
 * existing clients expect status 200 for most.
 * @param now unix seconds
 */
export function parseLogRequest(query: URLSearchParams, now: number): LogRequest | PlainResponse {
  const flags = new Map(FLAGS.map((name) => [name, flagOf(query.get(name))]));
  const unclear = FLAGS.find((name) => flags.get(name) === null);
  if (unclear !== undefined) return logRefusal(422, `${unclear} must be true or false`);
  const is = (name: (typeof FLAGS)[number]): boolean => flags.get(name) === true;
  const since = timeOf(query.get('since') ?? '', now);
  if (since === null) return logRefusal(200, 'Invalid since');
  const until = timeOf(query.get('until') ?? '', now);
  if (until === null) return logRefusal(200, 'Invalid until');
  const tail = query.get('tail') ?? '1000';
  if (!/^(all|\d{1,9})$/.test(tail)) return logRefusal(200, 'Invalid tail');
  const renderer = rendererOf(is('text'), is('bare'), is('ansi'));
  return { since, until, tail, follow: is('follow'), timestamps: is('timestamps'), renderer };
}

export function logRefusal(status: number, error: string): PlainResponse {
  return { status, contentType: 'text/plain; charset=utf-8', body: JSON.stringify({ error }) };
}

/** A bare name means yes. null for a text that is neither yes nor no. */
function flagOf(text: string | null): boolean | null {
  if (text === null || /^(false|no|off)$/i.test(text)) return false;
  return /^(|true|yes|on)$/i.test(text) ? true : null;
}

/** Unix seconds: of a time, or of so long ago (`10m`). 0 for none, null for anything else. */
function timeOf(text: string, now: number): number | null {
  if (text === '') return 0;
  const [, digits, unit] = /^(\d{1,12})([smhd]?)$/.exec(text) ?? [];
  if (digits === undefined || unit === undefined) return null;
  return unit === '' ? Number(digits) : Math.max(0, Math.floor(now) - Number(digits) * (UNITS[unit] ?? 1));
}

function rendererOf(asText: boolean, bare: boolean, ansi: boolean): LogRenderer {
  const line = (channel: string, message: string): string =>
    bare || message === '' ? message : `${JSON.stringify({ channel, message })}\n`;
  if (!asText)
    return {
      render: ({ channel, message }) => line(channel, Buffer.from(message).toString('base64')),
      flush: () => '',
    };
  const channels = new Map<string, ChannelText>();
  return {
    render({ channel, message }) {
      const text = channels.get(channel) ?? new ChannelText(bare && !ansi);
      channels.set(channel, text);
      return line(channel, text.push(message));
    },
    flush: () => [...channels].map(([channel, text]) => line(channel, text.end())).join(''),
  };
}

/** The engine cuts output anywhere, also inside a character or an escape sequence. Their start waits for the rest. */
class ChannelText {
  readonly #decoder = new StringDecoder('utf8');
  readonly #stripsEscapes: boolean;
  #held = '';

  constructor(stripsEscapes: boolean) {
    this.#stripsEscapes = stripsEscapes;
  }

  push(bytes: Uint8Array): string {
    const text = this.#held + this.#decoder.write(bytes);
    if (!this.#stripsEscapes) return text;
    this.#held = OPEN_ESCAPE.exec(text.slice(-MAX_ESCAPE_CHARS))?.[0] ?? '';
    return stripVTControlCharacters(text.slice(0, text.length - this.#held.length));
  }

  end(): string {
    return stripVTControlCharacters(this.#held + this.#decoder.end());
  }
}
