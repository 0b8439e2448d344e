import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

/** A program and its arguments. */
export type Command = readonly string[];

/** A user's program in a process of its own. It answers each line of JSON with a line, and ends with its input. */
export interface Program<Order, Reply = null> {
  readonly pid: number;
  /** Resolves when the order has been carried out. @throws Error if the program ends first */
  ask(order: Order): Promise<Reply>;
  end(): void;
}

/** The environment is bare, so that no variable of the developer changes what the program loads or whom it calls. */
export function startProgram<Order, Reply = null>([path = '', ...args]: Command): Program<Order, Reply> {
  const child = spawn(path, args, { env: { PATH: process.env['PATH'] }, stdio: ['pipe', 'pipe', 'inherit'] });
  const replies = createInterface(child.stdout)[Symbol.asyncIterator]();
  // The end of the output reports a program that has failed.
  child.stdin.on('error', () => undefined);
  return {
    pid: child.pid ?? -1,
    async ask(order) {
      child.stdin.write(`${JSON.stringify(order)}\n`);
      const reply = await replies.next();
      if (reply.done) throw new Error(`${[path, ...args].join(' ')} has ended`);
      return JSON.parse(reply.value) as Reply;
    },
    end: () => void child.stdin.end(),
  };
}
