import { DevelopmentChain } from '../../../../src/cli/dev/chain/development-chain.ts';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { listening } from '../../../support/cli/doctor.ts';

it('has the bytecode of the present sources (`npm run contracts`)', () => {
  const folder = new URL('../../../../contracts/', import.meta.url);
  const digest = createHash('sha256');
  for (const name of readdirSync(folder).sort()) digest.update(readFileSync(new URL(name, folder)));
  const artifact = JSON.parse(readFileSync(new URL('../fixtures/chain/contracts.json', folder), 'utf8')) as object;
  expect(artifact).toHaveProperty('sourcesSha256', digest.digest('hex'));
});

it('reports a failed transaction that succeeds as a call', async () => {
  const results = ['0xab', { status: '0x0' }, '0x'];
  const url = await listening((_request, out) => out.end(JSON.stringify({ result: results.shift() })));
  await expect(new DevelopmentChain(url).transact({ data: '0x' })).rejects.toThrow('transaction 0xab failed');
});
