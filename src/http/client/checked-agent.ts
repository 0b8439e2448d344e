import { Agent } from 'node:https';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { borrow } from './borrow.ts';

/** Milliseconds for which an idle connection is kept. Many servers close theirs after five seconds. */
const IDLE_MS = 4_000;

/** An agent that has only the connections of `open`. A request writes nothing until `open` has given it one. */
export function agentOver(open: () => Promise<Socket>): Agent {
  const agent = new Agent({ keepAlive: true, timeout: IDLE_MS });
  agent.createConnection = (_options, callback) => {
    const give = callback as (error: unknown, connection?: Duplex) => void;
    void open().then((socket) => give(null, forAgent(socket.setNoDelay())), give);
    return undefined;
  };
  return agent;
}

/** See `borrow` for why the agent cannot have the socket itself. This stream ends with it, and has the methods that an agent calls. */
function forAgent(socket: Socket): Duplex {
  const stream = borrow(socket);
  const close = (): void => void stream.destroy();
  stream.once('end', close).once('finish', close);
  stream.once('close', () => socket.destroy());
  socket.on('timeout', () => stream.emit('timeout'));
  return Object.assign(stream, {
    ref: socket.ref.bind(socket),
    unref: socket.unref.bind(socket),
    setKeepAlive: socket.setKeepAlive.bind(socket),
    setTimeout: socket.setTimeout.bind(socket),
  });
}
