import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

it('has the bytecode of the present sources (`npm run contracts`)', () => {
  const folder = new URL('../../../../contracts/', import.meta.url);
  const digest = createHash('sha256');
  for (const name of readdirSync(folder).sort()) digest.update(readFileSync(new URL(name, folder)));
  const artifact = JSON.parse(readFileSync(new URL('../fixtures/chain/contracts.json', folder), 'utf8')) as object;
  expect(artifact).toHaveProperty('sourcesSha256', digest.digest('hex'));
});
