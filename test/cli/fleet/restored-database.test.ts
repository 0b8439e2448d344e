// After each kind of restore, the commands that `status` prints are run once. The oracle is the keys of the replica.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { APP } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { commandsIn, restoredFleet } from '../../support/fleet/restored-fleet.ts';
import { postgres } from '../../support/postgres.ts';
import { withRemedies } from '../../../src/cli/remedies.ts';

it('the printed steps end the outage, and no revoked version gets a key', { timeout: 900_000 }, async (context) => {
  const server = await postgres(context);
  const practice = await startPractice({ url: server.url() });
  const fleet = await restoredFleet(practice, server.url());
  await fleet.shell(`dstack policy import policy.json --policy ${server.url()}`);
  await fleet.setUp();

  /** @returns a dump from before a revocation that is in force */
  const revokeFirst = async (backup: 'with a backup' | 'without'): Promise<string> => {
    await fleet.allowAll();
    await fleet.serves('kept', 'first', 'second');
    const dump = server.dump();
    await fleet.revoke('first');
    await fleet.serves('kept', 'second');
    if (backup === 'with a backup') await fleet.operator.run('backup');
    return dump;
  };
  /** @param remembered what the editors repeat, just before the first command that begins with `before` */
  const repair = async (expected: RegExp[], before = '', remembered = async (): Promise<unknown> => undefined) => {
    await fleet.serves();
    const report = await fleet.report();
    expect(commandsIn(report), report).toEqual(expected.map((one) => expect.stringMatching(one)));
    for (const command of commandsIn(report)) {
      if (command.startsWith(before)) await remembered();
      await fleet.shell(command);
    }
    await expect.poll(fleet.health, { timeout: 20_000 }).toMatchObject([{ status: 'ok' }, { status: 'ok' }]);
    return report;
  };
  const [IMPORT, COPY] = [/^dstack policy import \S*backups\/\S+ --replace \d+ /, /^cp \S*backups\//];
  const DRAFT = /^dstack policy import \S*policy-draft.json --replace/;

  // Both instances keep running.
  server.sql(await revokeFirst('with a backup'));
  await repair([IMPORT]);
  await fleet.serves('kept', 'second');

  // Both have restarted, and further edits have passed the lost number. One is a revocation.
  server.sql(await revokeFirst('with a backup'));
  await fleet.restart();
  await fleet.revoke('second');
  await fleet.edit();
  const byHand = `dstack policy import "$(ls backups/*/policy.json | tail -n 1)" --replace ${await fleet.number()}`;
  const { stderr } = await fleet.shell(`${byHand} --dry-run --policy ${server.url()}`);
  expect(stderr).toMatch(/its import undoes them.*\n +- apps\.\w+\.composeHashes (c3){32}\n/);
  expect(await repair([COPY, /^dstack policy revoke /, DRAFT])).toMatch(/or they are undone:\n +\+ osImages 0+1\n/);
  await fleet.serves('kept');
  expect(withRemedies(fleet.log())).toMatch(/Run `dstack fleet status`.*Only then .* run `dstack policy renumber/);

  // The backup has only one of two lost revocations, and one instance has restarted.
  const early = await revokeFirst('with a backup');
  await fleet.revoke('second');
  await fleet.serves('kept');
  const renumber = async () => new RegExp(`^dstack policy renumber --after ${await fleet.number()} `);
  const afterSecond = await renumber();
  server.sql(early);
  await fleet.restart(1);
  const draft = join(practice.directory, 'policy-draft.json');
  await repair([COPY, DRAFT, afterSecond], 'dstack policy import', () => fleet.revoke('second', draft));
  await fleet.serves('kept');

  // No backup has the lost revision. The earlier ones must not be offered.
  const unsaved = await revokeFirst('without');
  const afterFirst = await renumber();
  server.sql(unsaved);
  await repair([afterFirst], '', () => fleet.revoke('first'));
  await fleet.serves('kept', 'second');

  // A recovery to too early a point gets edits, and one to the newest point follows. Only the instances know the edits.
  const tooEarly = await revokeFirst('without');
  const newest = server.dump();
  server.sql(tooEarly);
  await fleet.restart();
  for (let count = 0; count < 3; count++) await fleet.edit();
  await fleet.serves();
  await fleet.health();
  const afterEdits = await renumber();
  server.sql(newest);
  await repair([afterEdits]);
  await fleet.serves('kept', 'second');

  // The same with running instances, which have refused the revocation in between.
  const beforeFirst = await revokeFirst('without');
  const withSecond = server.dump();
  server.sql(beforeFirst);
  await fleet.revoke('second');
  await fleet.health();
  server.sql(withSecond);
  await repair([/^dstack policy renumber /], '', () => fleet.revoke('second'));
  await fleet.serves('kept');

  // The same dump is restored again, and the backup has another edit under the number of the lost revocation.
  const twice = await revokeFirst('with a backup');
  server.sql(twice);
  await fleet.revoke('second');
  await fleet.health();
  server.sql(twice);
  await fleet.health();
  const ofBoth = await repair([COPY, DRAFT], 'dstack policy import', () => fleet.revoke('second', draft));
  expect(ofBoth).toMatch(/no copy here has the other revision \d+[^]*restored twice/);
  await fleet.serves('kept');

  // An application is revoked after the restore and gets a mended version. The backup has replaced the revoked version.
  await revokeFirst('without');
  await fleet.revoke('kept');
  const onlySecond = server.dump();
  await fleet.allow('first');
  await fleet.revoke('second');
  await fleet.serves('first');
  await fleet.operator.run('backup');
  server.sql(onlySecond);
  await fleet.shell(`dstack policy revoke --app-id ${APP.appId}`);
  await fleet.allow('kept');
  await repair([COPY, / --compose-hash b2/, DRAFT], 'dstack policy import', () => fleet.allow('kept', draft));
  await fleet.serves('kept');

  // A revocation of the application has the same result as the first lost edit, so only its editor knows of it.
  const onlyKept = server.dump();
  const revokeApp = (policy: string) => fleet.shell(`dstack policy revoke --app-id ${APP.appId} --policy ${policy}`);
  await revokeApp(server.url());
  await fleet.allow('first');
  await fleet.serves('first');
  await fleet.operator.run('backup');
  server.sql(onlyKept);
  await revokeApp(server.url());
  const reminding = await fleet.report();
  expect(reminding).toContain('run that same command on a copy of that file');
  const [, backup, rest] = /^dstack policy import (\S+) (.*)$/.exec(String(commandsIn(reminding))) ?? [];
  await fleet.shell(`cp ${backup} ${draft}`);
  await revokeApp(draft);
  await fleet.allow('kept', draft);
  await fleet.shell(`dstack policy import ${draft} ${rest}`);
  await fleet.serves('kept');

  // Every version is revoked after the restore, and the backup has one more.
  await revokeFirst('without');
  const withoutFirst = server.dump();
  await fleet.allowAll();
  await fleet.serves('kept', 'first', 'second');
  await fleet.operator.run('backup');
  server.sql(withoutFirst);
  for (const name of ['kept', 'second'] as const) await fleet.revoke(name);
  await repair([COPY, ...Array.from({ length: 3 }, () => /^dstack policy revoke /), DRAFT]);
  await fleet.serves();

  // The dump is from before an earlier repair, so a good version that it lacks cannot be told from a revoked one.
  await revokeFirst('without');
  const beforeRepair = server.dump();
  await fleet.edit();
  await fleet.serves('kept', 'second');
  await fleet.operator.run('backup');
  server.sql(beforeRepair);
  await repair([IMPORT]);
  await fleet.allowAll();
  await fleet.serves('kept', 'first', 'second');
  await fleet.operator.run('backup');
  server.sql(beforeRepair);
  await fleet.revoke('second');
  const blind = await repair([
    COPY,
    /^dstack policy revoke --os-image /,
    / --compose-hash c3/,
    / --compose-hash b2/,
    DRAFT,
  ]);
  await fleet.serves('kept');
  const [, allowAgain = ''] = /`(dstack policy allow --app-id <id> --compose-hash <hash> .*?)`/.exec(blind) ?? [];
  expect(allowAgain, blind).not.toBe('');
  await fleet.shell(allowAgain.replace('<id>', APP.appId).replace('<hash>', 'b2'.repeat(32)));
  await fleet.serves('kept', 'first');

  // The replica has restarted too.
  const beforeRestart = await revokeFirst('with a backup');
  await practice.stop('a');
  server.sql(beforeRestart);
  await fleet.restart();
  await practice.deploy('a');
  await repair([IMPORT]);
  await fleet.serves('kept', 'second');

  // The table is gone.
  await revokeFirst('with a backup');
  server.sql('DROP TABLE dstack_policy');
  await repair([/^dstack policy import \S*backups\/\S+ --policy /]);
  await fleet.serves('kept', 'second');
  await fleet.operator.run('status');

  // A leak is marked after the restore, and the backup has a later app epoch than the policy.
  const beforeEpoch = await revokeFirst('without');
  await fleet.shell(`dstack policy app-epoch --app-id ${APP.appId} --to 1 --fresh-disk`);
  await fleet.serves('kept', 'second');
  await fleet.operator.run('backup');
  server.sql(beforeEpoch);
  await fleet.shell(`dstack policy leaked --app-id ${APP.appId}`);
  await repair([COPY, /^dstack policy leaked --app-id \w+ --to 2 /, DRAFT]);
  await fleet.serves();
  expect((await fleet.shell('dstack policy list')).stdout).toMatch(/\.leak\.appEpoch 1\n[^]*\.currentAppEpoch 2\n/);

  // A mended version is allowed during the outage, under an app epoch that the backup has served to the leaked one.
  const allowMended = (byte: string, policy = server.url()) =>
    fleet.shell(`dstack policy allow --app-id ${APP.appId} --compose-hash ${byte.repeat(32)} --policy ${policy}`);
  const markLeak = () => fleet.shell(`dstack policy leaked --app-id ${APP.appId}`);
  const staysGood = async (byte: string) => {
    await fleet.operator.run('backup');
    // A colleague has that backup, but not the log.
    rmSync(join(practice.directory, 'audit'), { recursive: true });
    const { text } = await fleet.operator.start('status');
    expect(text).toMatch(new RegExp(`The restored policy allowed version ${byte.repeat(32)}.* may lack those of a\\.`));
    expect(text).not.toContain('Next: dstack fleet rotate');
    await fleet.operator.run('backup');
    expect(await fleet.operator.run('status')).not.toContain(byte.repeat(32));
  };
  const loseEdits = async (edits: () => Promise<unknown>) => {
    const dump = server.dump();
    await edits();
    await fleet.serves();
    await fleet.operator.run('backup');
    server.sql(dump);
  };
  const raise = (to: number) => fleet.shell(`dstack policy app-epoch --app-id ${APP.appId} --to ${to} --fresh-disk`);
  await loseEdits(() => raise(3));
  await markLeak();
  await allowMended('d4');
  await repair([COPY, / leaked --app-id \w+ --to 4 /, DRAFT], 'dstack policy import', () => allowMended('d4', draft));
  await staysGood('d4');

  // The backup has the leak and its mended version, and an editor repeats both during the outage.
  await loseEdits(async () => {
    await raise(5);
    await markLeak();
    await allowMended('e5');
  });
  await markLeak();
  await allowMended('e5');
  await repair([IMPORT]);
  await staysGood('e5');

  // A machine has lost its disk, and with it the end of its log.
  writeFileSync(join(practice.directory, 'machines/a/log-not-saved'), '');
  const [, remedy = ''] = /run `dstack fleet (rotate --leaked .*?)`/.exec(await fleet.operator.run('status', 3)) ?? [];
  await fleet.operator.run(remedy);
  expect((await fleet.operator.start('status')).text).not.toContain('The restored policy allowed');
});
