import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.ts';
import { readEvidence } from '../../../src/attestation/forms/read-evidence.ts';
import { MAX_AGENT_RESPONSE_BYTES, MAX_COMPOSE_BYTES } from '../../../src/lib/encoding/compose-limits.ts';
import { startAgent } from '../../support/running-agent.ts';

const MIB = 1024 * 1024;

it('a compose file of the largest size, with millions of escapes, reaches the SDK and the verifier', async () => {
  const line = `echo "${'a'.repeat(39)}"\n`;
  const script = line.repeat(MIB / 4);
  const compose = { a: script, b: script, c: script, d: line.repeat(MIB / 4 - 10) };
  const { directory } = await startAgent({ compose });
  const file = join(directory.path, 'app-compose.json');
  expect(MAX_COMPOSE_BYTES - statSync(file).size).toBeLessThan(1024);
  const text = readFileSync(file, 'utf8');
  const client = new DstackClient(directory.dstackSock, { timeoutMs: 120_000 });
  const info = await client.info();
  expect(info.tcb_info.app_compose === text).toBe(true);
  expect((await new DstackClientV1(directory.dstackSock, { timeoutMs: 120_000 }).info()).app_compose === text).toBe(
    true,
  );
  const { quote } = await client.getQuote('');
  const saved = JSON.stringify({ quote, info: { ...info, tcb_info: JSON.stringify(info.tcb_info) } });
  expect(readEvidence(Buffer.from(saved)).log?.eventLog).toContain('compose-hash');
}, 180_000);

it.each(['python/dstack/_connection.py', 'rust/src/connection.rs', 'typescript/src/agent-request.ts'])(
  'the SDK in %s takes the largest answer of an agent',
  (path) => {
    const source = readFileSync(new URL(`../../../sdk/${path}`, import.meta.url), 'utf8');
    const [, times, compose, rest] = /MAX_ANSWER.* = \((\d+) \* (\d+) \+ (\d+)\) \* 1024 \* 1024/.exec(source) ?? [];
    expect((Number(times) * Number(compose) + Number(rest)) * MIB).toBe(MAX_AGENT_RESPONSE_BYTES);
  },
);

it.each([
  ['evidence', `{"quote":"${'00'.repeat(5 * MIB)}"}`, 'quote of the answer is longer than'],
  ['text', 'a'.repeat(9 * MIB), 'is no JSON answer'],
  ['a wrong escape', `{"a":"${'a'.repeat(2 * MIB)}\\x"}`, 'invalid escape'],
  ['a repeated key', `{"a":"${'a'.repeat(2 * MIB)}","a":1}`, 'duplicate key'],
])('the room for a compose file is none for %s', (_, text, reason) => {
  expect(() => readEvidence(Buffer.from(text))).toThrow(reason);
});
