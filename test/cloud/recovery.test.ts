import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { A_KEY, OPERATIONS, Operator, RECOVERY, SET_UP } from '../support/cloud-guide/operator.js';
import { Thief } from '../support/cloud-guide/thief.js';
import { SERVICE_SOCKET } from '../support/machine/agent-service.js';

const REFUSED = { error: expect.any(String) };

describe('recovering a KMS in the cloud', () => {
  let operator: Operator;
  let keys: Awaited<ReturnType<Operator['keys']>>;
  beforeAll(async () => void (operator = await Operator.start()));
  afterAll(() => operator.cloud.stop());

  const machines = (one: number) => ({ 'NEW=kms-3 SECOND=kms-4': `NEW=kms-${one} SECOND=kms-${one + 1}` });
  const remove = (...names: string[]) => Promise.all(names.map((name) => operator.cloud.google.delete(name)));

  /** Registers the next root, which only this machine has. @returns the command that activates it */
  async function prepareRoot(epoch: number, maker: string): Promise<string> {
    const own = { 'N=1 MAKER=kms-1': `N=${epoch} MAKER=${maker}` };
    await operator.follow(OPERATIONS, 'Rotate the root', '2. Bring it to every replica and to the holders', own);
    const [, saveEntries = '', activation = ''] = operator.commands(OPERATIONS, '4. Activate it');
    await operator.run(saveEntries);
    return activation;
  }

  it('the set-up gives both applications their keys', async () => {
    keys = await operator.setUp('epochs');
  });

  it('Google changes PCR 0, and every old disk locks: a restored KMS gives the same keys', async () => {
    const { cloud, run } = operator;
    await run(`PCR0=${cloud.google.changeFirmware().toUpperCase()}`);
    expect(await cloud.keyOf('web')).toEqual({
      error: expect.stringContaining('PCR 0 is of firmware that is not known'),
    });
    for (const name of ['kms-1', 'kms-2'])
      expect(await cloud.google.restart(name)).toContain('Failed to open encrypted data disk');

    await operator.setReplicas('kms-3', 'kms-4');
    await operator.follow(RECOVERY, 'Google has changed its firmware', 'A pending root is lost', {
      'backup.json': 'backup-0.json',
    });
    operator.serveFrom('kms-3', 'kms-4');
    expect(await operator.keys()).toEqual(keys);
    await remove('kms-1', 'kms-2');
    await operator.rounds.take(`OLD=kms-1; ${operator.commands(OPERATIONS, 'Retire a KMS')[3]}`);
  });

  it('a pending root is lost while its activation waits: no key changes', async () => {
    const { cloud, run, rounds } = operator;
    const activation = await prepareRoot(1, 'kms-3');
    expect(await rounds.begin(activation)).toBe(true);
    // A move changes a replica's entries, and the command must still find its operation.
    await cloud.google.moveToAnotherHost('kms-3');
    await run(`verify_kms kms-3 && ${activation}`);
    await remove('kms-3');
    operator.serveFrom('kms-4', 'kms-4');
    await operator.follow(RECOVERY, 'A pending root is lost', 'The current root is lost');
    expect(await run('! safe-import withdrawn-*/changes/activate-1-execute.json 2>&1')).toContain('revert');
    await cloud.chain.finalize();
    expect(await operator.keys()).toEqual(keys);
  });

  it('the root leaks: applications keep their ids, and the thief gets no new key', async () => {
    const { cloud, run } = operator;
    const thief = await Thief.steal(operator, 'kms-4');
    expect(await thief.askAsWorkload('kms-4')).toHaveProperty('k256_key');
    expect(await thief.askAsKms('kms-4')).toHaveProperty('keys');
    const ids = await run('cat web.id signer.id');

    await operator.setReplicas('kms-5', 'kms-6');
    await operator.follow(RECOVERY, 'Restore the backup', 'Send the shares', machines(5));
    await operator.follow(RECOVERY, '2. Create and register the new root', '3. Activate the new root', {
      ...machines(5),
      'OLD=kms-1': 'OLD=kms-4',
    });
    await operator.follow(OPERATIONS, 'Revoke every version', 'Add or replace a KMS', { 'APP=web': 'APP=signer' });
    const [choose = '', list = '', revoke = ''] = operator.commands(OPERATIONS, 'Revoke every version');
    await run(`${choose} && ${list}`);
    await operator.follow(OPERATIONS, '3. Allow versions that pin it', '4. Activate it');

    // The signers execute the activation before one of the revocations.
    const [, activate = '', serve = ''] = operator.commands(RECOVERY, '3. Activate the new root');
    await operator.rounds.begin(revoke);
    await operator.rounds.take(activate);
    expect(await run(`! { ${serve}; } 2>&1`)).toContain(`web allows 0x${await run('compose_hash web/previous.json')}`);
    expect(await operator.readiness('kms-5')).not.toMatch(/ 200$/);
    await operator.rounds.take(revoke);
    // The workstation does not know one of the applications.
    expect(await run(`mv web.id lost && ! { ${serve}; } 2>&1 && mv lost web.id`)).toContain('has no .id file');
    await operator.follow(RECOVERY, '3. Activate the new root', '4. Leave the leaked root');

    // The old machine is not revoked yet.
    for (const name of ['kms-4', 'kms-5', 'kms-6']) expect(await thief.askAsWorkload(name)).toMatchObject(REFUSED);
    expect(await thief.askAsKms('kms-5')).toMatchObject(REFUSED);
    await run('! admin kms-4 dstack kms epochs fetch https://kms-5.example.com:12001');
    expect(await run('admin kms-4 dstack kms epochs --json; true')).not.toContain(
      await run('jq -r .k256_pubkey root-1.json'),
    );

    operator.serveFrom('kms-5', 'kms-6');
    expect(await cloud.keyOf('web')).toEqual({ error: expect.stringContaining('Compose hash not allowed') });
    await operator.follow(OPERATIONS, '5. Move the applications', 'If your KMS has no backup');
    await operator.follow(OPERATIONS, 'Retire a KMS', 'Google has moved a replica', { 'OLD=kms-1': 'OLD=kms-4' });
    const earlier = `curl -sS --unix-socket ${SERVICE_SOCKET} 'http://localhost/GetKey?path=my-api-key&root_epoch=0&app_epoch=0'`;
    const askForLeakedKey = async () => JSON.parse(await cloud.google.instance('web').guest.run(earlier)) as object;
    // This image records no epochs, and a KMS limits how often it looks them up on the chain.
    const patiently = { timeout: 120_000, interval: 2_000 };
    await expect.poll(askForLeakedKey, patiently).toMatchObject(keys.web as object);
    await operator.follow(RECOVERY, '4. Leave the leaked root', "One application's keys have leaked");

    const after = await operator.keys();
    expect(after).toEqual({ web: A_KEY, signer: A_KEY });
    for (const leaked of Object.values(keys)) expect(Object.values(after)).not.toContainEqual(leaked);
    await expect
      .poll(askForLeakedKey, patiently)
      .toMatchObject({ ...REFUSED, code: expect.not.stringMatching('NOT_READY') });
    expect(await run('jq -r .app_id web/app.json && cat signer.id')).toBe(ids);
    keys = after;
  });

  it('a root is activated that nobody has: a new DstackKms gives the same keys', async () => {
    const { cloud, run, rounds } = operator;
    const activation = await prepareRoot(2, 'kms-5');
    await remove('kms-5');
    operator.serveFrom('kms-6', 'kms-6');
    await rounds.take(activation);
    expect(await cloud.keyOf('web')).toEqual(REFUSED);

    await operator.useNewContract('epochs');
    await operator.follow(SET_UP, '4. Give the contract to the signers', '5. Deploy the first KMS', {
      'owner.json': 'owner-2.json',
    });
    await run('pin_root root-1.json && E=1');
    await operator.setReplicas('kms-7', 'kms-8');
    await operator.follow(RECOVERY, 'Restore the backup', 'Register the machines', { ...machines(7), 'N=0': 'N=1' });
    await operator.follow(RECOVERY, 'The current root is lost', 'After a leak');
    await operator.follow(RECOVERY, 'Send the shares', 'A pending root is lost', { 'backup.json': 'backup-1.json' });
    operator.serveFrom('kms-7', 'kms-8');
    expect(await operator.keys()).toEqual(keys);
  });
});
