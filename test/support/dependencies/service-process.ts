// The KMSs and the agents of the cases share this code.
import type { ChildProcess } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { expect } from 'vitest';
import type { LogLine } from '../kms-process.ts';
import { origin } from './origin.ts';
import { eventually } from './waiting.ts';

/** In place of every default address of a vendor. Nothing listens there. */
export const NOWHERE = 'https://127.0.0.1:9';

export async function environment(more: NodeJS.ProcessEnv = {}): Promise<NodeJS.ProcessEnv> {
  return { ...process.env, NODE_EXTRA_CA_CERTS: (await origin()).path('service.crt'), ...more };
}

const starting = new Set<Promise<unknown>>();

/** Starts no more processes at once than there are cores, so that the cases which are under way keep their pace. */
export async function inTurn<T>(start: () => Promise<T>): Promise<T> {
  while (starting.size >= availableParallelism()) await Promise.race(starting).catch(() => undefined);
  const started = start().finally(() => starting.delete(started));
  starting.add(started);
  return started;
}

export class ServiceLog {
  readonly #source: { readonly text: string };

  constructor(source: { readonly text: string }) {
    this.#source = source;
  }

  static of(child: ChildProcess): ServiceLog {
    const source = { text: '' };
    child.stderr?.setEncoding('utf8').on('data', (more: string) => (source.text += more));
    return new ServiceLog(source);
  }

  get text(): string {
    return this.#source.text;
  }

  get lines(): readonly LogLine[] {
    const whole = this.text.split('\n').slice(0, -1);
    return whole.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line) as LogLine);
  }

  /** Each warning and error, as `message reason: error`. */
  get complaints(): readonly string[] {
    const serious = this.lines.filter(({ level }) => level >= 40);
    return serious.map(({ msg, reason = '', error = '' }) => `${msg} ${String(reason)}: ${String(error)}`);
  }

  /** Waits for a complaint, past or future. */
  async complains(pattern: RegExp): Promise<void> {
    await eventually(() => expect(this.complaints.join('\n')).toMatch(pattern));
  }

  /** Waits for a message, past or future. */
  async says(text: string): Promise<void> {
    await eventually(() => expect(this.lines.map(({ msg }) => msg).join('\n')).toContain(text));
  }
}
