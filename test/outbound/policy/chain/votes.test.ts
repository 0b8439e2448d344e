import { expect, it } from 'vitest';
import { NoVote, readCall } from '../../../../src/outbound/policy/chain/votes.js';

it.each([
  [{ code: 3, message: 'execution reverted', data: '0xAB' }, '0xab'],
  [{ code: -32_603, message: 'Transaction reverted', data: { data: '0xab' } }, '0xab'],
  [{ code: -32_000, message: 'execution reverted' }, '0x'],
])('%j is a revert', (error, data) => expect(readCall({ error })).toEqual({ reverted: true, data }));

it.each([
  { error: { code: -32_000, message: 'header not found' } },
  { error: { code: -32_603, message: 'internal error', data: '0x' } },
  { error: { code: -32_005 }, result: '0x' },
  { result: '0x1' },
  { result: null },
  null,
])('%j is no vote', (response) => expect(() => readCall(response)).toThrow(NoVote));
