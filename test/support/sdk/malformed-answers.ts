// Reads test/sdk/malformed-answers.json. Each group has a well-formed answer to its calls, and each row changes that answer.
// In its texts, `<11*32>` is 32 times `11`, and `<NAME>` is one of its `values`.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { startFakeServer } from '../http-fake.ts';
import type { SdkCall } from './three-sdks.ts';

interface Row {
  readonly what: string;
  readonly change?: object;
  readonly without?: readonly string[];
  /** Status and body for the first requests, before the answer is used. */
  readonly bodies?: readonly (readonly [number, string])[];
  readonly code: string;
  /** A part of the error's text. */
  readonly says?: string;
}

type Case = Row & Omit<SdkCall, 'socket'> & { readonly answer: object };

const { values, groups } = JSON.parse(
  readFileSync(new URL('../../sdk/malformed-answers.json', import.meta.url), 'utf8'),
) as {
  values: Record<string, string>;
  groups: (Pick<Case, 'arguments' | 'answer'> & { calls: string[]; rows: Row[] })[];
};

const FOR_EVERY_CALL: readonly Row[] = [
  { what: 'the well-formed answer', code: 'OK' },
  { what: 'no JSON', bodies: [[200, 'hello']], code: 'INVALID_ANSWER' },
];

export const MALFORMED_ANSWERS: readonly Case[] = groups.flatMap(({ calls, rows, ...shared }) =>
  calls.flatMap((call) => [...FOR_EVERY_CALL, ...rows].map((row) => ({ call, ...shared, ...row }))),
);

/** Starts an agent that answers as the row says, until the test ends. */
export async function serveRow({ call, arguments: given, ...row }: Case): Promise<SdkCall> {
  const folder = mkdtempSync(join(tmpdir(), 'sdk-'));
  const socket = join(folder, 'agent.sock');
  const agent = await startFakeServer(socket);
  onTestFinished(() => (agent.close(), rmSync(folder, { recursive: true })));
  agent.respond = (_, response) => {
    const turn = agent.asked.length - 1;
    const absent = row.without ?? [];
    const answer = JSON.stringify({ ...row.answer, ...row.change }, (name, value: unknown) => {
      if (absent.includes(name)) return undefined;
      return typeof value === 'string' ? expanded(value) : value;
    });
    const [status, body] = row.bodies?.[turn] ?? [200, answer];
    response.writeHead(status).end(body);
  };
  return { socket, call, arguments: given };
}

function expanded(text: string): string {
  return text.replaceAll(/<(\w+)(?:\*(\d+))?>/g, (_, name: string, count?: string) => {
    const value = count === undefined ? values[name] : name.repeat(Number(count));
    if (value === undefined) throw new Error(`the table has no value ${name}`);
    return value;
  });
}
