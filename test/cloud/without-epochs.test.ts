import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { A_KEY, OPERATIONS, Operator, RECOVERY, SET_UP } from '../support/cloud-guide/operator.js';
import { Thief } from '../support/cloud-guide/thief.js';

const REFUSED = { error: expect.any(String) };

describe('contracts without epochs', () => {
  let operator: Operator;
  let keys: Awaited<ReturnType<Operator['keys']>>;
  beforeAll(async () => void (operator = await Operator.start()));
  afterAll(() => operator.cloud.stop());

  it('the set-up gives both applications their keys', async () => {
    keys = await operator.setUp('old');
  });

  it('a revoked replica serves no more, and the other one does', async () => {
    await operator.rounds.take(`OLD=kms-1; ${operator.commands(OPERATIONS, 'Retire a KMS')[3]}`);
    await operator.untilReady('kms-1', / 503$/);
    expect(await operator.keys()).toEqual(keys);
  });

  it('no root can be rotated', async () => {
    expect(await operator.run('! admin kms-2 dstack kms epochs create 2>&1')).toMatch(/epoch/);
  });

  it('the workstation and all machines are lost: the backup gives the same keys', async () => {
    const { cloud, run } = operator;
    for (const name of ['kms-1', 'kms-2']) await cloud.google.delete(name);
    await run('rm -r kms-1 kms-2');
    await operator.setReplicas('kms-3', 'kms-4');
    await operator.follow(RECOVERY, 'Restore the backup', 'A pending root is lost', { 'backup.json': 'backup-0.json' });
    operator.serveFrom('kms-3', 'kms-4');
    expect(await operator.keys()).toEqual(keys);
  });

  it('the root leaks: under a new DstackKms, applications keep their ids, and the thief gets no new key', async () => {
    const { run } = operator;
    const thief = await Thief.steal(operator, 'kms-3');
    expect(await thief.askAsWorkload('kms-3')).toHaveProperty('k256_key');
    const ids = await run('cat web.id signer.id');

    const [setAside = '', versionsLeft = ''] = operator.commands(RECOVERY, 'Contracts without epochs');
    await run(setAside);
    await operator.useNewContract('old');
    await operator.setReplicas('kms-5', 'kms-6');
    const names = { 'kms-1': 'kms-5', 'kms-2': 'kms-6' };
    await operator.follow(
      SET_UP,
      '4. Give the contract to the signers',
      '6. Create the root keys, and back them up',
      names,
    );
    expect(await run(`! { ${versionsLeft}; } 2>&1`)).toContain('web allows 0x');
    for (const name of ['web', 'signer'])
      await operator.follow(OPERATIONS, 'Revoke every version', 'Add or replace a KMS', {
        'APP=web CONFIG=kms.toml': `APP=${name} CONFIG=old/kms.toml`,
      });
    expect(await run(versionsLeft)).toBe('none is left');
    await operator.follow(SET_UP, '6. Create the root keys, and back them up', '8. Create the applications', names);
    operator.serveFrom('kms-5', 'kms-6');
    for (const name of ['kms-3', 'kms-4'])
      await operator.follow(OPERATIONS, 'Retire a KMS', 'Google has moved a replica', {
        'OLD=kms-1': `OLD=${name}`,
        '-c kms.toml': '-c old/kms.toml',
      });
    expect(await run('allowed --mr-aggregated -c old/kms.toml')).not.toContain(await run('cat kms-3/measurement'));
    await operator.follow(RECOVERY, 'Take the applications along');
    await run('N=0');
    await operator.follow(OPERATIONS, '3. Allow versions that pin it', '4. Activate it');
    await operator.follow(OPERATIONS, '5. Move the applications', 'If your KMS has no backup');

    const after = await operator.keys();
    expect(after).toEqual({ web: A_KEY, signer: A_KEY });
    for (const leaked of Object.values(keys)) expect(Object.values(after)).not.toContainEqual(leaked);
    expect(await run('jq -r .app_id web/app.json && cat signer.id')).toBe(ids);
    expect(await thief.askAsWorkload('kms-5')).toMatchObject(REFUSED);
    expect(await thief.askAsKms('kms-5')).toMatchObject(REFUSED);
    keys = after;
  });

  it("one application's keys leak: the thief gets nothing more, and its successor has other keys", async () => {
    const { cloud, run, rounds } = operator;
    const thief = await Thief.steal(operator, 'kms-5');
    expect(await thief.askAsWorkload('kms-5')).toHaveProperty('k256_key');
    await operator.follow(OPERATIONS, 'Revoke every version', 'Add or replace a KMS', { 'revoke-all': 'leaked' });
    expect(await thief.askAsWorkload('kms-5')).toMatchObject(REFUSED);

    const [create = '', , saveId = ''] = operator.commands(SET_UP, '8. Create the applications');
    await rounds.take(create.replaceAll('web', 'next'));
    await run(saveId.replaceAll('web', 'next'));
    await operator.follow(SET_UP, '9. Run a workload on GCP', '10. Run an enclave', { web: 'next' });
    const key = await cloud.keyOf('next');
    expect(key).toEqual(A_KEY);
    expect(key).not.toEqual(keys.web);
    expect(await thief.askAsWorkload('kms-5')).toMatchObject(REFUSED);
  });
});
