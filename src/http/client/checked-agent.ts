import { Agent } from 'node:https';
import type { Socket } from 'node:net';

/** Milliseconds for which an idle connection is kept. Many servers close theirs after five seconds. */
const IDLE_MS = 4_000;

/** An agent that has only the connections of `open`. A request writes nothing until `open` has given it one. */
export function agentOver(open: () => Promise<Socket>): Agent {
  const agent = new Agent({ keepAlive: true, timeout: IDLE_MS });
  agent.createConnection = (_options, callback) => {
    const give = callback as (error: unknown, socket?: Socket) => void;
    void open().then((socket) => give(null, socket.setNoDelay()), give);
    return undefined;
  };
  return agent;
}
