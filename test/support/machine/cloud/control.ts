import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { SITE_ADDRESS } from '../machine.ts';
import { CONTROL_PORT } from './laptop/control.ts';

export type Actions = Readonly<Record<string, (...args: never[]) => unknown>>;

/** Answers `ask` of the laptop's stand-ins. @returns a function that ends it */
export async function serveControl(actions: Actions): Promise<() => void> {
  const server = createServer((request, response) => {
    const act = async (): Promise<unknown> => {
      const name = request.url?.slice(1) ?? '';
      const action = Object.hasOwn(actions, name) ? actions[name] : undefined;
      if (action === undefined) throw new Error(`there is no action ${name}`);
      return action(...((await json(request)) as never[]));
    };
    act().then(
      (answer) => response.end(JSON.stringify(answer ?? null)),
      (error: unknown) => response.writeHead(400).end(error instanceof Error ? error.message : String(error)),
    );
  });
  await once(server.listen(CONTROL_PORT, SITE_ADDRESS), 'listening');
  return () => server.close().closeAllConnections();
}
