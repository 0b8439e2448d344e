import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Guest } from '../support/machine/guest.js';
import { CHECKOUT } from '../support/machine/laptop.js';
import { OS_IMAGES } from '../support/machine/os-images.js';
import { KMS_URL, Production, type Terminal } from '../support/machine/production.js';
import { GCP_PCR0, VENDOR_OPTIONS } from '../support/machine/vendors.js';

const DEPLOYING = 'docs/guides/deploying.md';

/** The first call of the API reference, on the socket that it mounts. */
async function keyOf(guest: Guest): Promise<string> {
  const call = `curl -sS --unix-socket /var/run/dstack.sock http://localhost/GetKey -d '{"path":"my-api-key"}'`;
  return guest.run(`${call} | jq -er .key`);
}

const macWith = (key: string): string => createHmac('sha256', Buffer.from(key, 'hex')).update('hello').digest('hex');

describe('the main job', () => {
  const production = new Production();
  const { vmm } = production;
  let owner: Terminal;
  let key: string;
  beforeAll(() => production.start());
  afterAll(() => production.stop());

  const sign = (token: string, host = '$DOMAIN'): Promise<string> =>
    owner.run(`curl -sSk -H 'Authorization: Bearer ${token}' "https://${host}/sign?message=hello"`);

  it('the KMS container is bootstrapped as the API reference says', async () => {
    const operator = await production.terminal(CHECKOUT);
    await operator.follow('docs/guides/kms-in-containers.md', { to: 'Replace a KMS' });
    const answer = JSON.parse(await operator.run('cat bootstrap.json')) as Record<string, string>;
    expect(answer).toMatchObject({ measurement: await operator.run('echo $MR'), publicKey: answer['k256_pubkey'] });
    const meta = await operator.run(`curl -sS --cacert kms-ca.pem '${KMS_URL}/prpc/GetMeta?json' -d '{}'`);
    expect(JSON.parse(meta)).toMatchObject({ k256_pubkey: answer['publicKey'] });
    await operator.run('cp kms-ca.pem ~');
  });

  it('the Python example starts from its Compose file, and dstack verify accepts it', async () => {
    owner = await production.terminal('~', { '<hash of the OS image>': OS_IMAGES['dstack-0.6.4'].hash });
    await owner.follow(DEPLOYING, { to: 'Upgrade' });
    const mounts = `docker inspect --format '{{json .HostConfig.Binds}}' dstack-signer-1`;
    expect(await vmm.guest('signer').run(mounts)).toBe('["/var/run/dstack.sock:/var/run/dstack.sock:rw"]');
  });

  it('the image build of the agent has its keys under systemd, on sockets that systemd made', async () => {
    const guest = vmm.guest('signer');
    const unit = await guest.run('systemctl show dstack-guest-agent -p SubState -p NRestarts -p TriggeredBy');
    expect(unit.split('\n').toSorted()).toEqual([
      'NRestarts=0',
      'SubState=running',
      'TriggeredBy=dstack-guest-agent.socket',
    ]);
    const program = await guest.run('readlink /proc/$(systemctl show dstack-guest-agent --value -p MainPID)/exe');
    expect(program).toBe('/usr/lib/dstack/node');
    key = await keyOf(guest);
    expect(key).toMatch(/^[0-9a-f]{64}$/);
  });

  it('the example has my-api-key and its secret', async () => {
    expect(JSON.parse(await sign('correct horse'))).toEqual({ mac: macWith(key) });
    expect(JSON.parse(await sign('a guess'))).toEqual({ error: 'wrong token' });
  });

  it('after an upgrade and a second boot it has the same key and the new configuration', async () => {
    const guest = vmm.guest('signer');
    const greeting = (): Promise<string> => owner.run('curl -sSk "https://$DOMAIN/" | jq -r .greeting');
    expect(await greeting()).toBe('hello');
    await guest.run('echo kept >/dstack/persistent/note; touch /run/lost');
    await owner.run(`sed -i 's/GREETING: .*/GREETING: welcome/' docker-compose.yaml; cp expect.json first.json`);

    await owner.follow(DEPLOYING, { from: 'Upgrade' });

    expect(await guest.run('cat /dstack/persistent/note; test ! -e /run/lost')).toBe('kept');
    expect(await keyOf(guest)).toBe(key);
    expect(JSON.parse(await sign('correct horse'))).toEqual({ mac: macWith(key) });
    expect(await greeting()).toBe('welcome');
    expect(guest.deployment.kmsUrls).toHaveLength(2);
    const asBefore = `dstack verify "https://$DOMAIN" --expect first.json --accept simulated ${VENDOR_OPTIONS} >/dev/null; echo $?`;
    expect(await owner.run(asBefore)).toBe('1');
  });

  it('a guest of the GCP guide’s form gets its key with image verification on', async () => {
    const { hash } = OS_IMAGES['dstack-cloud-0.6.0'];
    const verifies = `curl -sSk '${KMS_URL}/prpc/GetMeta?json' -d '{}' | jq .os_image_verification`;
    expect(await owner.run(verifies)).toBe('true');
    await owner.run(
      `dstack policy allow --os-image ${hash} --policy ~/policy.json && dstack env seal --legacy example.env`,
    );
    await owner.run(`jq --rawfile compose app-compose.json --arg id "$APP_ID" --rawfile sealed <(basenc --base16 -w0 .encrypted-env) \\
      '. + {name: "gcp", image: "dstack-cloud-0.6.0", compose_file: $compose, app_id: $id, encrypted_env: $sealed}' vm.json | vmm CreateVm`);

    const guest = vmm.guest('gcp');
    const config = await guest.run('jq -r .vm_config /dstack/.host-shared/.sys-config.json');
    expect(config).toBe(`{"spec_version":2,"os_image_hash":"${hash}"}`);
    expect(await keyOf(guest)).toBe(key);
    expect(JSON.parse(await sign('correct horse', `${guest.hostname}:8443`))).toEqual({ mac: macWith(key) });
    const expected = `--strict --accept simulated --compose app-compose.json --app-id $APP_ID --os-image ${hash} --gcp-pcr0 ${GCP_PCR0}`;
    const verdict = await owner.run(`dstack verify https://${guest.hostname}:8443 ${expected} ${VENDOR_OPTIONS}`);
    expect(verdict).toMatch(/^SIMULATED, application/);
  });
});
