// As restored-database.test.ts, with a master copy that send-policy delivers.
import { copyFileSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { quoted } from '../../../src/cli/shell-word.js';
import { startPractice } from '../../support/fleet/practice.js';
import { commandsIn, restoredFleet } from '../../support/fleet/restored-fleet.js';

const SEND_POLICY = join(import.meta.dirname, '../../../deploy/policy/send-policy');

it('the printed steps end the outage, and no revoked version gets a key', { timeout: 900_000 }, async () => {
  const practice = await startPractice('new file');
  const [master, served] = [practice.policyFile, join(practice.directory, 'served.json')];
  copyFileSync(master, served);
  const fleet = await restoredFleet(practice, served);
  const script = `${quoted(SEND_POLICY)} policy.json served.json`;
  /** The script asks for a confirmation if it has not sent the service's file itself. */
  const send = () =>
    fleet.shell(script).catch(({ stderr }) => fleet.shell(`${/^ {2}mv -- .*/m.exec(stderr)?.[0] ?? ''}\n${script}`));
  await fleet.setUp(send);

  const snapshot = (): (() => void) => {
    const names = () => [served, ...globSync(`${master}{,.sent-*}`)];
    const files = names().map((path) => [path, readFileSync(path)] as const);
    return () => {
      for (const path of names()) rmSync(path);
      for (const [path, content] of files) writeFileSync(path, content);
    };
  };
  /** @returns a function that takes both files, and the records of the script, back to before a revocation */
  const revokeFirst = async (backup: 'with a backup' | 'without'): Promise<() => void> => {
    await fleet.allowAll();
    await send();
    await fleet.serves('kept', 'first', 'second');
    const restore = snapshot();
    await fleet.revoke('first');
    await send();
    await fleet.serves('kept', 'second');
    if (backup === 'with a backup') await fleet.operator.run('backup');
    return restore;
  };
  const follow = async (expected: RegExp[]): Promise<void> => {
    const report = await fleet.report();
    expect(commandsIn(report), report).toEqual(expected.map((one) => expect.stringMatching(one)));
    expect(report).toContain('with send-policy');
    await fleet.shell(commandsIn(report).join('\n'));
  };
  const isRepaired = async (...names: Parameters<typeof fleet.serves>): Promise<void> => {
    await send();
    await fleet.serves(...names);
    expect(await fleet.health()).toMatchObject([{ status: 'ok' }, { status: 'ok' }]);
  };

  // The instances keep running, and serve the lost revision for their grace period.
  (await revokeFirst('with a backup'))();
  await fleet.serves('kept', 'second');
  await follow([/^mkdir .* cp \S*backups\//]);
  await isRepaired('kept', 'second');

  // They have restarted, and the restored master copy has had a revocation and a further edit.
  (await revokeFirst('with a backup'))();
  await fleet.restart();
  await fleet.revoke('second');
  await fleet.edit();
  await send();
  await fleet.serves();
  await follow([/^cp \S*backups\//, /^dstack policy revoke /, /^dstack policy renumber /, /^mkdir /]);
  await isRepaired('kept');

  // Only the service is restored, and its file gets edits past the master's number.
  const [restoreAll, restoreNewest] = [await revokeFirst('without'), snapshot()];
  restoreAll();
  const old = readFileSync(served);
  restoreNewest();
  writeFileSync(served, old);
  await fleet.restart();
  for (let count = 0; count < 3; count++) await fleet.edit(served);
  await fleet.serves();
  await follow([new RegExp(`^dstack policy renumber --after ${await fleet.number(served)} `)]);
  // Before the file is sent, the command is not advised again.
  await follow([]);
  await isRepaired('kept', 'second');
  await fleet.operator.run('status');
});
