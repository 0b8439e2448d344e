import { join } from 'node:path';
import { expect, it } from 'vitest';
import { keyHistory } from '../../../src/kms/audit/log-history.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import { openLog, releaseOf } from '../../support/kms/audit-log.ts';
import { scratch } from '../../support/native/addon.ts';

const certificate = { subject: 'dstack-gateway' } as NonNullable<Release['certificate']>;
const CALLS: [calls: Partial<Release>[], isPinned: boolean, hasBooted: boolean][] = [
  [[{ client: 'pinned' }, { method: 'SignCert', certificate }], true, false],
  [[{ client: 'unpinned' }, { client: 'pinned' }], false, true],
  [[{ client: 'application' }], false, false],
  [[{ method: 'GetKey', client: 'unpinned' }], false, false],
  [[{}, { client: 'pinned' }], false, true],
];
const idOf = (row: number): string => String(row).repeat(40);

it('reads from the log how each application fetches its keys', async () => {
  const directory = join(await scratch(), 'audit');
  expect((await keyHistory(directory)).extent).toBe('none');
  const { audit } = await openLog(directory);
  for (const [row, [calls]] of CALLS.entries())
    for (const call of calls) await audit.append({ ...releaseOf(idOf(row), 'peer'), ...call });
  await audit.close();
  const history = await keyHistory(directory);
  expect([...history.apps.values()].map(({ isPinned, hasBooted }) => [isPinned, hasBooted])).toEqual(
    CALLS.map((row) => row.slice(1)),
  );
  expect(history).toMatchObject({ extent: 'whole', gatewayRoots: new Map([[idOf(0), 0]]) });
});
