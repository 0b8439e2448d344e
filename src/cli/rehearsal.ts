import { messageChain } from '../lib/errors/base.ts';

/** Runs steps of a service's start that open no listener, device or connection, and collects all that goes wrong. */
export class Rehearsal {
  readonly problems: string[] = [];
  /** Warnings, and what cannot be checked on this machine. */
  readonly notes: string[] = [];
  readonly weakChoices: string[] = [];

  /** @param key the setting to blame; null if the step's errors name it. @returns null if the step fails */
  async step<T>(key: string | null, run: () => T | Promise<T>): Promise<T | null> {
    try {
      return await run();
    } catch (error) {
      this.refuse(key, error);
      return null;
    }
  }

  refuse(key: string | null, error: unknown): void {
    this.problems.push(key === null ? messageChain(error) : `${key}: ${messageChain(error)}`);
  }
}

/** Whether listeners on these two addresses cannot share a port. */
export function hostsOverlap(one: string, other: string): boolean {
  const covers = (any: string, host: string): boolean => any === '::' || (any === '0.0.0.0' && !host.includes(':'));
  return one === other || covers(one, other) || covers(other, one);
}
