import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { A_KEY, OPERATIONS, Operator, RECOVERY } from '../support/cloud-guide/operator.js';
import { callAgent, IMAGE_SOCKET, SERVICE_SOCKET } from '../support/machine/agent-service.js';

const NOT_LISTED = { error: expect.stringContaining('Compose hash not allowed') };

describe('operating a KMS in the cloud', () => {
  let operator: Operator;
  let keys: Awaited<ReturnType<Operator['keys']>>;
  beforeAll(async () => void (operator = await Operator.start()));
  afterAll(() => operator.cloud.stop());

  it('the set-up gives both applications their keys', async () => {
    keys = await operator.setUp('epochs');
  });

  it('a replica restarts on another host: the other serves, and the first returns after a round', async () => {
    const { google } = operator.cloud;
    expect(await google.moveToAnotherHost('kms-1')).toBe('');
    await operator.untilReady('kms-1', /does not list the device of this KMS.* 503$/s);
    expect(await operator.keys()).toEqual(keys);
    await operator.follow(OPERATIONS, 'Google has moved a replica', 'A workload on listed hosts');
    operator.serveFrom('kms-1', 'kms-1');
    expect(await operator.keys()).toEqual(keys);
    operator.serveFrom('kms-1', 'kms-2');
  });

  it('a version that is revoked while its registration waits never gets a key', async () => {
    const { cloud, run, rounds } = operator;
    const [keep = '', prepare = '', register = '', deploy = ''] = operator.commands(
      OPERATIONS,
      'Upgrade an application',
    );
    await run(
      `cp web/docker-compose.yaml good.yaml && echo '# bad' >>web/docker-compose.yaml && ${prepare} && ${keep}`,
    );
    expect(await rounds.begin(register.replace('web-2', 'bad'))).toBe(true);
    expect(await run('dstack chain check -c kms.toml')).toContain(await run('compose_hash web/previous.json'));
    const [revoke = ''] = operator.commands(OPERATIONS, 'Revoke a version');
    await rounds.take(revoke.replace('web-1', 'bad'));
    await cloud.chain.passDelay();
    expect(await run('! safe-import changes/bad-execute.json 2>&1')).toContain('revert');
    await run(deploy);
    expect(await cloud.keyOf('web')).toEqual(NOT_LISTED);
  });

  it.each(['a', 'd'] as const)(
    "it gets none either when all providers' names lead to one server of CA %s",
    async (ca) => {
      const { cloud, run } = operator;
      const forged = await cloud.chain.forge(ca);
      const [id, hash] = [await run('cat web.id'), await run('compose_hash web/shared/app-compose.json')];
      await forged.sendAsOwner(`0x${id}`, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, `0x${hash}`);
      expect(await cloud.keyOf('web')).toEqual({ error: expect.stringContaining('no quorum') });
      await cloud.chain.endForgery();
      for (const name of ['kms-1', 'kms-2']) await operator.untilReady(name);
    },
  );

  it('an upgrade keeps the key, and the revoked version gets none', async () => {
    const { cloud, run } = operator;
    await run(
      "cp good.yaml web/docker-compose.yaml && dstack-cloud -C web prepare && echo '# 2' >>web/docker-compose.yaml",
    );
    await operator.follow(OPERATIONS, 'Upgrade an application', 'Give a workload secrets');
    await operator.rounds.take(operator.commands(OPERATIONS, 'Revoke a version')[0] ?? '');
    expect(await cloud.keyOf('web')).toEqual(keys.web);
    await run(`dstack-cloud new first --instance-name first --app-id $(cat web.id) && cp good.yaml first/docker-compose.yaml &&
      jq '.gcp_config.instance_name = "first"' web/app.json >first/app.json && dstack-cloud -C first deploy &&
      cmp first/shared/app-compose.json web/previous.json`);
    expect(await cloud.keyOf('first')).toEqual(NOT_LISTED);
    await run('dstack-cloud -C first remove');
  });

  it('a rotation gives both applications new keys under their ids', async () => {
    await operator.follow(OPERATIONS, 'Rotate the root', 'If your KMS has no backup');
    await operator.follow(OPERATIONS, 'Revoke a version', 'Revoke every version', { 'revoke-': 'revoke-root-0-' });
    const after = await operator.keys();
    expect(after).toEqual({ web: A_KEY, signer: A_KEY });
    expect([after.web, after.signer]).not.toContainEqual(keys.web);
    expect([after.web, after.signer]).not.toContainEqual(keys.signer);
    const { guest } = operator.cloud.google.instance('web');
    const getKey = (socket: string, epochs = {}) =>
      callAgent(guest, socket, 'GetKey', { path: 'my-api-key', ...epochs });
    await expect.poll(() => getKey(SERVICE_SOCKET), { timeout: 60_000 }).toMatchObject(after.web as object);
    const earlier = { root_epoch: 0, app_epoch: 0 };
    // This image records no epochs, and a KMS limits how often it looks them up on the chain.
    const patiently = { timeout: 120_000, interval: 2_000 };
    await expect.poll(() => getKey(SERVICE_SOCKET, earlier), patiently).toMatchObject(keys.web as object);
    // Upstream's agent does not know these fields.
    expect(await getKey(IMAGE_SOCKET, earlier)).toMatchObject(after.web as object);
    keys = after;
  });

  it('a provider changes its CA: keys flow, and a new machine replaces an old one', async () => {
    const { cloud, run } = operator;
    cloud.chain.changeCa('b', 'd');
    expect(await operator.keys()).toEqual(keys);
    operator.editSettings({ [await run('cat $B_CA')]: await run('cat $D_CA') });
    expect(await run('dstack chain check -c kms.toml')).not.toMatch(/warning +endpoint/);
    await operator.setReplicas('kms-2', 'kms-3');
    await operator.follow(OPERATIONS, 'Add or replace a KMS', 'Retire a KMS', { 'N=0': 'N=1' });
    operator.serveFrom('kms-3', 'kms-3');
    await operator.follow(OPERATIONS, 'Retire a KMS', 'Google has moved a replica');
    expect(await operator.keys()).toEqual(keys);
  });

  it('two providers change their CAs: no key, until the backup is restored under new pins', async () => {
    const { cloud, run } = operator;
    cloud.chain.changeCa('b', 'c');
    cloud.chain.changeCa('c', 'b');
    await operator.untilReady('kms-3', / 503$/);
    expect(await cloud.keyOf('web')).toEqual({ error: expect.stringContaining('no quorum') });
    operator.editSettings({
      [await run('cat $C_CA')]: await run('cat $B_CA'),
      [await run('cat $D_CA')]: await run('cat $C_CA'),
    });
    await operator.setReplicas('kms-4', 'kms-5');
    await operator.follow(RECOVERY, 'Restore the backup', 'A pending root is lost', {
      'NEW=kms-3 SECOND=kms-4 N=0': 'NEW=kms-4 SECOND=kms-5 N=1',
      'backup.json': 'backup-1-active.json',
    });
    operator.serveFrom('kms-4', 'kms-5');
    await run('for name in kms-2 kms-3; do dstack-cloud -C $name remove; done');
    expect(await operator.keys()).toEqual(keys);
  });

  it('a new version gets its sealed secret', async () => {
    const { cloud, run, rounds } = operator;
    await run(
      `echo TOKEN=correct-horse >web.env && sed -i '/init: true/a\\    environment: ["TOKEN=\${TOKEN}"]' web/docker-compose.yaml`,
    );
    await operator.follow(OPERATIONS, 'Give a workload secrets', 'Revoke a version');
    const [, , register = '', deploy = ''] = operator.commands(OPERATIONS, 'Upgrade an application');
    await rounds.take(register.replace('web-2', 'web-secret'));
    await run(deploy);
    expect(await cloud.google.instance('web').guest.run('docker exec dstack-web-1 printenv TOKEN')).toBe(
      'correct-horse',
    );
  });

  it('a workstation with another address gets back in, and the old address does not', async () => {
    const { cloud, run } = operator;
    await run('(WORKSTATION=192.0.2.1/32 && set_firewall kms-4)');
    await run('! curl -s --max-time 2 http://kms-4.example.com:8090/');
    await operator.untilReady('kms-4');
    await run(
      `(WORKSTATION=192.0.2.1/32,${cloud.laptop.address}/32 && deploy_kms kms-4) && admin kms-4 dstack kms status`,
    );
  });

  it('a workload on listed hosts boots on a new one only after a round', async () => {
    const { cloud, run } = operator;
    await operator.follow(OPERATIONS, 'A workload on listed hosts', 'A provider has changed its CA');
    expect(await cloud.keyOf('web')).toEqual(keys.web);
    expect(await cloud.google.moveToAnotherHost('web')).toContain('Device not allowed');
    const refused = (await run('admin kms-4 dstack kms refused')).split('\n\n');
    const device = /^ *device +(\w{64})$/m.exec(refused.find((one) => one.includes('Device not allowed')) ?? '')?.[1];
    await operator.rounds.take(
      `dstack chain register -c kms.toml --app-id $(cat web.id) --device ${device} --safe changes/moved.json`,
    );
    expect(await cloud.keyOf('web')).toEqual(keys.web);
  });
});
