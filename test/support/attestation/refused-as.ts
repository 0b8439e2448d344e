import { expect } from 'vitest';
import { DstackError, messageChain } from '../../../src/lib/errors/base.js';

/** Matches an error with this code, and with this text in its message or in those of its causes. */
export const refusedAs = (code: string, text: string): unknown =>
  expect.toSatisfy(
    (error: unknown) => error instanceof DstackError && error.code === code && messageChain(error).includes(text),
    `${code}: ${text}`,
  );
