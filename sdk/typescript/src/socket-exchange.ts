// One request on a unix socket. It is of HTTP/1.0, in which no response has chunks. node:http would take twice the CPU.
import { StringDecoder } from 'node:string_decoder';
import type { Abandon, AgentRequest, Receiver } from './exchange.ts';
import { SocketConnection } from './socket-connection.ts';

/** Bytes of the status line and the headers. */
const MAX_HEAD = 16 * 1024;
const END_OF_HEAD = '\r\n\r\n';

interface Head {
  readonly status: number;
  /** Bytes of the body; Infinity for one that ends with the connection. */
  readonly length: number;
  readonly keepsAlive: boolean;
}

export function exchangeOnSocket(socketPath: string, request: AgentRequest, receiver: Receiver): Abandon {
  const { path, body, mayReuse } = request;
  const connection = SocketConnection.to(socketPath, mayReuse);
  const decoder = new StringDecoder();
  let start = '';
  let head: Head | null = null;
  let received = 0;
  /** From then on, the connection may be that of another call. */
  let isOver = false;

  function complete({ status, length, keepsAlive }: Head): void {
    isOver = true;
    if (keepsAlive && received === length) connection.keep();
    else connection.close();
    receiver.onText(decoder.end());
    receiver.onComplete(status);
  }

  function onStart(bytes: Buffer): void {
    const before = start.length;
    start += bytes.toString('latin1', 0, MAX_HEAD - before);
    const end = start.indexOf(END_OF_HEAD);
    if (end < 0 && start.length < MAX_HEAD && 'HTTP/1.'.startsWith(start.slice(0, 7))) return;
    head = end < 0 ? null : readHead(start.slice(0, end));
    if (head === null) receiver.onFailure(failure('EPROTO', 'the response is not of HTTP/1.0'));
    else onBody(head, bytes.subarray(end + END_OF_HEAD.length - before));
  }

  function onBody(known: Head, bytes: Buffer): void {
    const wanted = bytes.subarray(0, known.length - received);
    received += bytes.length;
    receiver.onText(decoder.write(wanted));
    if (received >= known.length && !isOver) complete(known);
  }

  function onEnd(cause: Error | null): void {
    if (cause === null && head?.length === Infinity) complete(head);
    else receiver.onFailure(cause ?? failure('ECONNRESET', 'the connection ended'));
  }

  connection.send(
    `POST ${path} HTTP/1.0\r\nHost: localhost\r\nConnection: ${connection.mayBeKept ? 'keep-alive' : 'close'}\r\n` +
      `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}${END_OF_HEAD}${body}`,
    { onBytes: (bytes) => (head === null ? onStart(bytes) : onBody(head, bytes)), onEnd },
  );
  return () => {
    if (!isOver) connection.close();
    isOver = true;
  };
}

/** null for anything but a final response whose end is clear. */
function readHead(text: string): Head | null {
  const [statusLine = '', ...lines] = text.toLowerCase().split('\r\n');
  const valuesOf = (name: string): string[] =>
    lines.filter((line) => line.startsWith(name)).map((line) => line.slice(name.length).trim());
  const status = /^http\/1\.[01] ([2-5]\d\d)(?: |$)/.exec(statusLine)?.[1];
  const [length, ...further] = valuesOf('content-length:');
  const isUnclear =
    further.length > 0 || !/^\d{1,15}$/.test(length ?? '0') || valuesOf('transfer-encoding:').length > 0;
  if (status === undefined || isUnclear) return null;
  const keepsAlive = valuesOf('connection:').join() === 'keep-alive';
  return { status: Number(status), length: Number(length ?? Infinity), keepsAlive };
}

const failure = (code: string, message: string): Error => Object.assign(new Error(message), { code });
