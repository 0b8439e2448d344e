// Writes the tables of docs/reference/ that repeat the code. Each page has its generator in scripts/tables/.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { filledIn } from './tables/page.ts';
import { loadFromSources } from './tables/sources.ts';

loadFromSources();
const generators = await Promise.all([
  import('./tables/fleet-findings.ts'),
  import('./tables/refusals.ts'),
  import('./tables/kms-configuration.ts'),
  import('./tables/agent-configuration.ts'),
  import('./tables/verifier-configuration.ts'),
  import('./tables/fleet-file.ts'),
  import('./tables/limits.ts'),
]);
for (const { page } of generators) {
  const file = join(import.meta.dirname, '..', page.path);
  writeFileSync(file, filledIn(readFileSync(file, 'utf8'), page));
}
