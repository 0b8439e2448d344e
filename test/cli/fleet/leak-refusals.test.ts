// The steps after the leak of a root, at one imitated replica.
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { keepJson } from '../../../src/cli/shared/fleet-folder/disk.ts';
import type { Leak } from '../../../src/cli/shared/fleet-folder/records.ts';
import { apply } from '../../../src/cli/fleet/apply.ts';
import { judge } from '../../../src/cli/fleet/judge/judge.ts';
import { observe, withDetails } from '../../../src/cli/fleet/state/picture.ts';
import { rotateAfterLeak } from '../../../src/cli/fleet/leak/rotate-leaked.ts';
import { status } from '../../../src/cli/fleet/status.ts';
import { logDirectory } from '../../../src/kms/audit/epoch-logs.ts';
import { verifyLog } from '../../../src/kms/audit/verify-log.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { FIRST_FILE } from '../../support/kms/audit-files.ts';
import { openLog, releaseOf, root } from '../../support/kms/audit-log.ts';
import {
  APP,
  asksPerson,
  CURRENT,
  LEAKED,
  NO_LOG,
  OTHER,
  refuses,
  SERVED,
  soundFleet,
  STRANGER,
} from '../../support/fleet/imitated-replica.ts';

describe('rotate --leaked', () => {
  it('records no leak under a policy of an earlier root, or without a known machine', async () => {
    const { entry, withPolicy, at } = await soundFleet([LEAKED, CURRENT]);
    const run = withPolicy({}, { replicas: [{ ...entry, name: 'b' }] });
    await refuses(rotateAfterLeak(run, false), 'root epoch 1 is the newest that was served');
    const malformed = withPolicy({ currentRootEpoch: 'one' }, { replicas: run.fleet.replicas });
    await refuses(rotateAfterLeak(malformed, false), 'the policy has a mistake');
    rmSync(at('machines'), { recursive: true });
    await refuses(rotateAfterLeak(run, false), 'this folder knows no machine that has served');
    expect(existsSync(at('leak.json'))).toBe(false);
  });

  it('records no leak under a policy of a later root, and does not advise an activation that would be refused', async () => {
    const { entry, withPolicy, at } = await soundFleet();
    const rootEpochs = [SERVED, OTHER].map((keys) => ({ caPubkey: keys.ca_pubkey, k256Pubkey: keys.k256_pubkey }));
    const run = withPolicy({ rootEpochs, currentRootEpoch: 1 }, { replicas: [{ ...entry, name: 'b' }] });
    await refuses(rotateAfterLeak(run, false), 'wait until an old replica serves root epoch 1');
    expect(existsSync(at('leak.json'))).toBe(false);
  });

  it('records no leak in a folder from before a rotation, unless the old machine is left out', async () => {
    const { at, entry, run } = await soundFleet();
    await status(run());
    await keepJson(at('roots/0.json'), OTHER);
    const replaced = run({ replicas: [{ ...entry, name: 'b' }] });
    await asksPerson(rotateAfterLeak(replaced, false), 'take the steps after the leak in their folder');
    expect(existsSync(at('leak.json'))).toBe(false);
    const said: string[] = [];
    const leftOut = { ...replaced, without: ['kms-a'], say: (line: string) => void said.push(line) };
    await refuses(rotateAfterLeak(leftOut, false), 'b has an address of kms-a');
    expect(said).toContainEqual(expect.stringContaining('seal no secret'));
    expect(existsSync(at('leak.json'))).toBe(true);
  });

  it('keeps `apply` from giving the leaked root to the new machines that it has asked for', async () => {
    const { at, entry, run } = await soundFleet();
    await status(run());
    await asksPerson(rotateAfterLeak(run(), false), 'Replace every [[replica]]');
    const replaced = run({ replicas: [{ ...entry, name: 'b' }] });
    await refuses(apply(replaced), 'reported as leaked');
    expect(existsSync(at('machines/b'))).toBe(false);
    await refuses(rotateAfterLeak(replaced, false), 'b has an address of kms-a');
    expect([existsSync(at('leak.json')), existsSync(at('leak-reported.json'))]).toEqual([true, false]);
  });

  it('ends without a policy file only when the operator has vouched for the revocations', async () => {
    const { run } = await soundFleet([LEAKED, CURRENT]);
    await asksPerson(rotateAfterLeak(run(), true), 'repeat this command with --without policy');
    expect(await rotateAfterLeak({ ...run(), withoutPolicy: true }, true)).toContainEqual(
      expect.stringContaining('You have vouched'),
    );
  });

  it('is the command of every finding about machines, since `apply` refuses until the root is replaced', async () => {
    const { entry, run, openLeak } = await soundFleet();
    const replaced = run({ replicas: [{ ...entry, name: 'b' }] });
    const commands = async () => {
      const findings = judge(await observe(replaced));
      return ['NEW_REPLICA', 'NOT_RETIRED'].map((wanted) => findings.find(({ code }) => code === wanted)?.command);
    };
    expect(await commands()).toEqual(['dstack fleet apply', 'dstack fleet apply']);
    await openLeak(['kms-a']);
    expect(await commands()).toEqual(['dstack fleet rotate --leaked', 'dstack fleet rotate --leaked']);
  });

  it('is advised in place of every `apply` and `backup`', async () => {
    const { fleet, admin, run, openLeak } = await soundFleet();
    admin['GetStatus'] = { ...admin['GetStatus'], audit_forecast: { bytes_per_day: 1, days_left: 1 } };
    const sound = await withDetails(
      await observe(run({ config: { ...fleet.config, backup: { holders: [], threshold: 1 } } })),
    );
    const details = { applications: null, unpinnedProviders: [], cutLogs: [], sinceLastBackup: 'unsaved' } as const;
    const troubled = { ...sound, machinesInLastBackup: [], details };
    const codesWithRefusedCommand = (leak: Leak | null) =>
      judge({ ...troubled, leak })
        .filter(({ text, command }) => /dstack fleet (apply|backup)/.test(`${text} ${command}`))
        .map(({ code }) => code);
    expect(new Set(codesWithRefusedCommand(null))).toEqual(
      new Set(['BACKUP_DUE', 'CONTROL_NOT_SAVED', 'DISK_FILLING']),
    );
    await openLeak(['kms-a']);
    expect(codesWithRefusedCommand((await observe(run())).leak)).toEqual([]);
  });

  it('is named by `status` if every entry is new and no leak is recorded yet', async () => {
    const { entry, run } = await soundFleet();
    const { text, json } = await status(run({ replicas: ['b', 'c'].map((name) => ({ ...entry, name })) }));
    expect(text.filter((line) => line.includes('it is new'))).toEqual([
      expect.stringMatching(/^PROBLEM: b: .*The same holds for c/),
    ]);
    expect(text.at(-2)).toContain('if the root has leaked, use `dstack fleet rotate --leaked`');
    expect(json).toMatchObject({ problems: expect.arrayContaining([expect.stringMatching(/^c: it is new/)]) });
  });

  it('in an old folder, does not advise adopting the newer root, which only `apply` could do', async () => {
    const { at, run, openLeak } = await soundFleet();
    await keepJson(at('roots/0.json'), OTHER);
    const report = async () => (await status(run())).text.join('\n');
    expect(await report()).toMatch(/use theirs instead.*root_ca/);
    await openLeak();
    expect(await report()).toContain('use theirs instead');
    expect(await report()).not.toContain('root_ca');
  });

  it('leaves one line in `status` for all replicas that serve an unknown root', async () => {
    const { at, entry, run } = await soundFleet();
    await keepJson(at('roots/0.json'), OTHER);
    const url = entry.url.replace(/\/\/[^:]+/, entry.url.includes('localhost') ? '//127.0.0.1' : '//localhost');
    const record = JSON.parse(readFileSync(at('machines/kms-a/machine.json'), 'utf8'));
    cpSync(at('machines/kms-a'), at('machines/kms-b'), { recursive: true });
    await keepJson(at('machines/kms-b/machine.json'), { ...record, name: 'kms-b', url });
    const { text } = await status(run({ replicas: [entry, { ...entry, name: 'kms-b', url }] }));
    expect(text.filter((line) => line.includes('not verified here'))).toEqual([
      expect.stringContaining('The same holds for kms-b'),
    ]);
  });

  it('is not the next command of `status` while its last step lacks a replica', async () => {
    const { kms, run, openLeak } = await soundFleet();
    await openLeak([]);
    expect((await status(run())).text.at(-1)).toBe('Next: dstack fleet rotate --leaked --activate');
    await kms.stop();
    expect((await status(run())).text.slice(-2)).toEqual([
      'Take the step above before you run the next command.',
      'Next: dstack fleet apply',
    ]);
  });

  it('takes no root from a new machine that serves already', async () => {
    const { run, openLeak } = await soundFleet();
    await openLeak();
    await asksPerson(rotateAfterLeak(run(), true), 'no new root from it was verified here');
  });

  it.each([
    ['has no leak record', [{ ...LEAKED, leaked: false }, CURRENT], 'kms-a does not have the verified root'],
    ['has another root', [LEAKED, { ...CURRENT, ...OTHER }], 'kms-a does not have the verified root'],
    ['serves no log', [LEAKED, CURRENT], 'who got the root keys'],
  ])('stops at a new machine that %s', async (_, epochs, text) => {
    const { run, admin, openLeak } = await soundFleet([LEAKED, CURRENT]);
    await openLeak();
    admin['ListRootEpochs'] = { epochs };
    await refuses(rotateAfterLeak(run(), true), text);
  });

  it('takes the new root for leaked if a log shows its handover to a stranger', async () => {
    const { run, admin, at, openLeak } = await soundFleet([LEAKED, CURRENT]);
    await openLeak();
    const { audit } = await openLog(at('log'));
    await audit.append({ ...releaseOf(APP, 'call'), method: 'GetKmsKey' }).finally(() => audit.close());
    const data = readFileSync(join(at('log'), FIRST_FILE));
    const { log } = await verifyLog({ directory: at('log'), root, checkpoints: [], isPartial: false });
    const logs = [{ root_epoch: 1, log, first_file: FIRST_FILE, last_file: FIRST_FILE, signed_records: 0 }];
    admin['ReadAuditLog'] = { ...NO_LOG, logs, data: hex(data), size: data.length, previous_file: '', next_file: '' };
    await refuses(rotateAfterLeak(run(), true), 'Treat root epoch 1 as leaked too');
  });

  it('does not end while the policy allows another KMS', async () => {
    const { withPolicy, openLeak, at } = await soundFleet([LEAKED, CURRENT]);
    await openLeak([]);
    const run = withPolicy({ kms: { mrAggregated: [STRANGER], allowAnyDevice: true } });
    await refuses(rotateAfterLeak(run, true), `revoke-kms --measurement ${STRANGER}`);
    expect(existsSync(at('leak.json'))).toBe(true);
  });
});

it('notices a disk from before the last rotation by the log of the earlier root', async () => {
  const { run, admin, at } = await soundFleet([LEAKED, CURRENT]);
  for (const epoch of [0, 1]) {
    const { audit } = await openLog(at(`log-${epoch}`));
    await audit.append(releaseOf(APP, 'call')).finally(() => audit.close());
    cpSync(at(`log-${epoch}`), logDirectory(at('audit/kms-a'), epoch), { recursive: true });
  }
  const { log } = await verifyLog({ directory: at('log-0'), root, checkpoints: [], isPartial: false });
  const logs = [{ root_epoch: 0, log, first_file: FIRST_FILE, last_file: FIRST_FILE, signed_records: 0 }];
  const cutLogsIfServed = async (data: Buffer) => {
    admin['ReadAuditLog'] = { ...NO_LOG, logs, data: hex(data), size: data.length, previous_file: '', next_file: '' };
    return (await withDetails(await observe(run()))).details?.cutLogs;
  };
  const whole = readFileSync(join(at('log-0'), FIRST_FILE));
  expect(await cutLogsIfServed(whole.subarray(whole.lastIndexOf('\n', -2) + 1))).toEqual([]);
  expect(await cutLogsIfServed(Buffer.alloc(0))).toEqual(['kms-a']);
});
