import { beforeEach, expect, inject, it, vi } from 'vitest';
import { bench } from '../support/bench.ts';
import { requireProgram } from '../support/require-program.ts';

const SHORT = ['--scale', '0.01'];
const rowsOf = (stdout: string): string[] => stdout.match(/^\S.*?(?= +\d+\.\d\d {2})/gm) ?? [];

const agentRows = (name: string, upstream = "upstream's"): string[] => [
  `${name} getKey, one name : ${upstream}`,
  `${name} getKey, new names : ${upstream}`,
  `${name} sign, large : ${upstream}`,
  `${name} sign, large : a tenth`,
];

const tlsRows = (name: string, plain: string): string[] => [
  `${name}, GET : ${plain}`,
  `${name}, small POST : ${plain}`,
  `${name}, large POST : ${plain}`,
  `${name}, large POST : a tenth`,
];

// These parts download upstream's SDKs.
beforeEach(() => {
  for (const [name, value] of Object.entries(inject('proxyVariables'))) vi.stubEnv(name, value);
});

it("times the TypeScript SDK beside upstream's, and the clients of TLS beside Node's", async () => {
  const { stdout, bounds } = await bench('sdk', 'sdk-tls', ...SHORT);
  expect(rowsOf(stdout)).toEqual([
    ...agentRows('TypeScript'),
    ...tlsRows('verifying fetch', 'fetch'),
    ...tlsRows('mutualTls fetch', 'fetch'),
    ...tlsRows('mutualTls', 'node:https'),
  ]);
  expect(bounds).toEqual({
    "TypeScript getKey, one name : upstream's": 0.6,
    "TypeScript getKey, new names : upstream's": 0.6,
    'TypeScript sign, large : a tenth': 10,
    'verifying fetch, large POST : a tenth': 10,
    'mutualTls fetch, large POST : a tenth': 10,
    'mutualTls, large POST : a tenth': 10,
  });
}, 300_000);

it('times the SDKs for Python and Rust', { timeout: 600_000 }, async (context) => {
  requireProgram(context, 'python3');
  requireProgram(context, 'cargo');
  const { stdout, bounds } = await bench('sdk-python', 'sdk-rust', ...SHORT);
  expect(rowsOf(stdout)).toEqual([
    ...agentRows('Python'),
    ...agentRows('Python asyncio'),
    ...agentRows('Rust', "upstream's TypeScript"),
  ]);
  expect(bounds).toEqual({
    'Python sign, large : a tenth': 10,
    'Python asyncio sign, large : a tenth': 10,
    'Rust sign, large : a tenth': 10,
  });
});
