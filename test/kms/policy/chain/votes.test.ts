import { expect, it } from 'vitest';
import {
  NodeBehind,
  NoVote,
  readCall,
  readHeader,
  readQuantity,
  resultOf,
} from '../../../../src/kms/policy/chain/votes.ts';

it.each([
  [{ code: 3, message: 'execution reverted', data: '0xAB' }, '0xab'],
  [{ code: -32_603, message: 'Transaction reverted', data: { data: '0xab' } }, '0xab'],
  [{ code: -32_000, message: 'execution reverted' }, '0x'],
])('%j is a revert', (error, data) => expect(readCall({ error })).toEqual({ reverted: true, data }));

it.each([
  { error: { code: -32_000, message: 'header not found' } },
  { error: { code: -32_603, message: 'internal error', data: '0x' } },
  { error: { code: -32_005 }, result: '0x' },
  { error: { code: -32_005, message: 'execution reverted' } },
  { error: { code: -32_000, message: ['execution reverted'] } },
  { result: '0x1' },
  { result: 'zz0x' },
  { result: '0xzz' },
  { result: null },
  null,
])('%j is no vote', (response) => expect(() => readCall(response)).toThrow(NoVote));

it.each([1, ['0x1'], '', '0x', '10', ' 0x1', '0x1 ', '0x20000000000000'])('%j is no quantity', (result) =>
  expect(() => readQuantity({ result })).toThrow('malformed answer'),
);

it('reads a header only with a whole hash, and waits for a block that the node lacks', () => {
  const result = { hash: `0x${'AB'.repeat(32)}`, number: '0x10', timestamp: '0x1' };
  expect(readHeader({ result })).toEqual({ hash: `0x${'ab'.repeat(32)}`, number: 16, timestamp: 1 });
  expect(() => readHeader({ result: { ...result, hash: '0xab' } })).toThrow('malformed answer');
  expect(() => readHeader({ result: null })).toThrow(NodeBehind);
});

it.each([
  [{ code: -32_000, message: 'block 0x12 was not found' }, NodeBehind, /-32000$/],
  [{ code: -32_000, message: 'state of block 0x12 is not available' }, NoVote, /use an archive endpoint$/],
  [{ code: 'secret' }, NoVote, /^malformed answer$/],
  ['secret', NoVote, /^malformed answer$/],
])('tells why %j is no vote', (error, kind, message) => {
  expect(() => resultOf({ error })).toThrow(kind);
  expect(() => resultOf({ error })).toThrow(message);
});
