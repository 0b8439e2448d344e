// How the laptop's stand-ins reach the simulated cloud, which runs in the test.
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';

export const CONTROL_PORT = 9300;

/** Calls one of the actions in cloud.ts. @throws Error with the cloud's reason */
export async function ask<T = void>(action: string, ...args: readonly unknown[]): Promise<T> {
  const sent = request(`http://control.example.com:${CONTROL_PORT}/${action}`, { method: 'POST', agent: false });
  const [response] = (await once(sent.end(JSON.stringify(args)), 'response')) as [IncomingMessage];
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(body);
  return JSON.parse(body) as T;
}

/** Runs a command, and turns its failure into one line and status 1. */
export async function main(command: () => Promise<void> | void, mark = 'ERROR -'): Promise<void> {
  try {
    await command();
  } catch (error) {
    console.error(`${mark} ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
  }
}
