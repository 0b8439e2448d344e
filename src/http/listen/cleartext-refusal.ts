import type { Socket } from 'node:net';
import { FRAME_HEADER_BYTES, PREFACE } from './preface.ts';

const HTTPS_ONLY = 'This address speaks HTTPS only. Use it with https:// in front.';

/** Milliseconds in which the client can read the refusal. */
const LINGER_MS = 1_000;
/** Milliseconds for an HTTP/2 client to begin its call. Without one, it would connect again and show nothing. */
const CALL_MS = 250;

/** Frame types (RFC 9113 section 6). */
const SETTINGS = 4;
const GOAWAY = 7;
/** The highest stream id, so that no call is repeated, and NO_ERROR. */
const GOAWAY_FIELDS = '\x7f\xff\xff\xff\0\0\0\0';

/** Sentences, and headers for HTTP/1, all in ASCII. */
export interface CleartextAdvice {
  readonly text: string;
  readonly headers: Readonly<Record<string, string>>;
}

/**
 * Tells a client that came to a TLS port without TLS what to do, in place of a closed connection. No HTTP parser sees
 * its bytes.
 */
export function refuseCleartext(socket: Socket, first: Buffer, advice: CleartextAdvice | undefined): void {
  const text = advice === undefined ? HTTPS_ONLY : `${HTTPS_ONLY} ${advice.text}`;
  const timers = [setTimeout(() => socket.destroy(), LINGER_MS)];
  socket.once('close', () => timers.forEach(clearTimeout));
  // Closing with unread bytes resets the connection, and the client loses the response.
  socket.resume();
  const head = first.toString('latin1', 0, 2048);
  const browsersHost = /\naccept: *text\/html/i.test(head) ? /\nhost: *([\w.:[\]-]+)\r/i.exec(head)?.[1] : undefined;
  if (first.subarray(0, PREFACE.length).equals(PREFACE)) {
    socket.write(frame(SETTINGS, ''));
    timers.push(setTimeout(() => socket.writable && socket.end(frame(GOAWAY, GOAWAY_FIELDS + text)), CALL_MS));
  } else if (/\nconnect-protocol-version:/i.test(head))
    // `internal` is the code that Connect derives from status 400.
    socket.end(badRequest('application/json', JSON.stringify({ code: 'internal', message: text })));
  else if (browsersHost !== undefined) socket.end(badRequest('text/html', linkTo(browsersHost), advice?.headers));
  else socket.end(badRequest('text/plain; charset=utf-8', `${text}\n`, advice?.headers));
}

/** @param host has no character that HTML treats specially */
const linkTo = (host: string): string =>
  '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>HTTPS only</title>' +
  `<p>This address speaks HTTPS only. Go on to <a href="https://${host}/">https://${host}/</a>.</p></html>\n`;

function badRequest(type: string, body: string, more: CleartextAdvice['headers'] = {}): string {
  const headers = {
    'Content-Type': type,
    'Content-Length': body.length,
    'Cache-Control': 'no-store',
    ...more,
    Connection: 'close',
  };
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 400 Bad Request\r\n${lines.join('')}\r\n${body}`;
}

function frame(type: number, payload: string): Buffer {
  const header = Buffer.alloc(FRAME_HEADER_BYTES);
  header.writeUInt32BE((payload.length << 8) | type);
  return Buffer.concat([header, Buffer.from(payload, 'latin1')]);
}
