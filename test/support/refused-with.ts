import { expect } from 'vitest';
import { messageChain } from '../../src/lib/errors/base.ts';

/** Matches an error of this code that has `text` in its message or in those of its causes. */
export const refusedWith = (code: string, text: string): Error =>
  expect.toSatisfy(
    (error: { code?: unknown }) => error.code === code && messageChain(error).includes(text),
    `${code}: ${text}`,
  );
