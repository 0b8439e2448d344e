// As restored-database.test.ts, with a policy file.
import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { startPractice } from '../../support/fleet/practice.ts';
import { commandsIn, restoredFleet } from '../../support/fleet/restored-fleet.ts';

it('the printed steps end the outage, and no revoked version gets a key', { timeout: 900_000 }, async () => {
  const practice = await startPractice('new file');
  const served = practice.policyFile;
  const fleet = await restoredFleet(practice, served);
  await fleet.setUp();

  /** @returns a function that takes the file back to before a revocation */
  const revokeFirst = async (backup: 'with a backup' | 'without'): Promise<() => void> => {
    await fleet.allowAll();
    await fleet.serves('kept', 'first', 'second');
    const earlier = readFileSync(served);
    await fleet.revoke('first');
    await fleet.serves('kept', 'second');
    if (backup === 'with a backup') await fleet.operator.run('backup');
    return () => writeFileSync(served, earlier);
  };
  const follow = async (expected: RegExp[]): Promise<void> => {
    const report = await fleet.report();
    expect(commandsIn(report), report).toEqual(expected.map((one) => expect.stringMatching(one)));
    await fleet.shell(commandsIn(report).join('\n'));
  };
  const isRepaired = async (...names: Parameters<typeof fleet.serves>): Promise<void> => {
    await fleet.serves(...names);
    expect(await fleet.health()).toMatchObject([{ status: 'ok' }, { status: 'ok' }]);
  };

  // The instances keep running, and refuse the restored file.
  (await revokeFirst('with a backup'))();
  await fleet.serves();
  await follow([/^mkdir .* cp \S*backups\//]);
  await isRepaired('kept', 'second');

  // They have restarted, and the restored file has had a revocation and a further edit.
  (await revokeFirst('with a backup'))();
  await fleet.restart();
  await fleet.revoke('second');
  await fleet.edit();
  await fleet.serves();
  await follow([/^cp \S*backups\//, /^dstack policy revoke /, /^dstack policy renumber /, /^mkdir /]);
  await isRepaired('kept');

  // No backup has the lost revision, and the restored file gets edits past its number.
  (await revokeFirst('without'))();
  await fleet.restart();
  for (let count = 0; count < 3; count++) await fleet.edit(served);
  await fleet.serves();
  const report = await fleet.report();
  expect(commandsIn(report), report).toEqual([expect.stringMatching(/^dstack policy renumber --after /)]);
  await fleet.revoke('first');
  await fleet.shell(commandsIn(report).join('\n'));
  await isRepaired('kept', 'second');
  await fleet.operator.run('status');
});
