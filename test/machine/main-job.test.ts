import { createHmac } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import {
  AGENT_VOLUMES,
  callAgent,
  IMAGE_SOCKET,
  publishAgentService,
  SERVICE_SOCKET,
} from '../support/machine/agent-service.ts';
import type { Guest } from '../support/machine/guest.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { OS_IMAGES } from '../support/machine/os-images.ts';
import { pinImage } from '../support/machine/pin-image.ts';
import { GATEWAY_APP_ID, KMS_URL, Production, type Terminal } from '../support/machine/production.ts';
import { GCP_PCR0, VENDOR_OPTIONS } from '../support/machine/vendors.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';

const DEPLOYING = 'docs/guides/deploying.md';
const ROTATING = 'docs/guides/rotating-keys.md';

/** This operator leaves the second replica out. */
const ONE_REPLICA = {
  '[[replica]]\nname = "kms-2"\nurl = "https://kms-2.example.com:12002"\nadmin = "https://kms-2.example.com:13002"\n':
    '',
};

/** One machine of the application is on GCP. */
const OPEN_TO_GCP = { 'backup.threshold': 'gcp_projects = ["123456789012"]\nbackup.threshold' };

/** A second service, which serves the data disk. */
const DISK_SERVICE = JSON.stringify({
  image: 'busybox',
  init: true,
  command: 'httpd -f -h /disk',
  ports: ['8080:80'],
  volumes: ['/dstack/persistent:/disk:ro'],
});

/** The first call of the API reference, on the socket that it mounts. */
async function keyOf(guest: Guest, socket = IMAGE_SOCKET, epochs = {}): Promise<string> {
  return String((await callAgent(guest, socket, 'GetKey', { path: 'my-api-key', ...epochs }))['key']);
}

async function expectSameKeyFromService(guest: Guest): Promise<void> {
  await expect.poll(() => keyOf(guest, SERVICE_SOCKET), { timeout: 60_000 }).toBe(await keyOf(guest));
}

const macWith = (key: string): string => createHmac('sha256', Buffer.from(key, 'hex')).update('hello').digest('hex');

describe('the main job', () => {
  const production = new Production();
  const { vmm } = production;
  let operator: Terminal;
  let owner: Terminal;
  let key: string;
  beforeAll(() => production.start());
  afterAll(() => production.stop());

  const sign = (token: string, host = '$DOMAIN'): Promise<string> =>
    owner.run(`curl -sSk -H 'Authorization: Bearer ${token}' "https://${host}/sign?message=hello"`);

  it('the KMS container is bootstrapped as the API reference says', async () => {
    operator = await production.terminal(CHECKOUT, { ...ONE_REPLICA, ...OPEN_TO_GCP });
    await operator.follow('docs/guides/kms-in-containers.md');
    await operator.follow('docs/guides/run-a-kms.md', { to: '4. Bootstrap it' });
    const bootstrap = `curl -sS 'http://kms.example.com:12001/prpc/Onboard.Bootstrap?json' -d '{"domain":"kms.example.com"}'`;
    const answer = JSON.parse(await operator.run(bootstrap)) as Record<string, string>;
    const measurement = await operator.run('jq -r .measurement machines/kms/machine.json');
    expect(answer).toMatchObject({ measurement, publicKey: answer['k256_pubkey'] });
    await operator.run('dstack fleet apply && dstack fleet backup');
    const meta = await operator.run(`curl -sS --cacert kms-ca.pem '${KMS_URL}/prpc/GetMeta?json' -d '{}'`);
    expect(JSON.parse(meta)).toMatchObject({ k256_pubkey: answer['publicKey'] });
    await operator.run('cp kms-ca.pem ~');
  });

  it('the Python example starts from its Compose file, and dstack verify accepts it', async () => {
    await production.deployGateway();
    owner = await production.terminal('~', { '<hash of the OS image>': OS_IMAGES['dstack-0.6.9'].hash });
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
    await owner.run(`echo '  disk: ${DISK_SERVICE}' >>docker-compose.yaml && ${pinImage('busybox')}`);
    const agent = JSON.stringify(await publishAgentService(production.laptop));
    await owner.run(
      `printf '%s\\n' '  dstack-agent: ${agent}' 'volumes: ${JSON.stringify(AGENT_VOLUMES)}' >>docker-compose.yaml`,
    );

    await owner.follow(DEPLOYING, { from: 'Upgrade' });

    expect(await guest.run('cat /dstack/persistent/note; test ! -e /run/lost')).toBe('kept');
    expect(await keyOf(guest)).toBe(key);
    expect(JSON.parse(await sign('correct horse'))).toEqual({ mac: macWith(key) });
    await expectSameKeyFromService(guest);
    expect(await greeting()).toBe('welcome');
    expect(guest.deployment.kmsUrls).toHaveLength(2);
    const asBefore = `dstack verify "https://$DOMAIN" --expect first.json --accept simulated ${VENDOR_OPTIONS} >/dev/null; echo $?`;
    expect(await owner.run(asBefore)).toBe('1');
  });

  it('a guest of the GCP guide’s form gets its key with image verification on', async () => {
    const { hash } = OS_IMAGES['dstack-cloud-0.6.0'];
    const verifies = `curl -sSk '${KMS_URL}/prpc/GetMeta?json' -d '{}' | jq .os_image_verification`;
    expect(await owner.run(verifies)).toBe('true');
    await owner.run('dstack policy allow --app-id "$APP_ID" --platform tdx --platform gcp-tdx --policy ~/policy.json');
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
    const expected = `--gcp-project ${DEVELOPMENT_GCP_PROJECT} --accept simulated --compose app-compose.json --app-id $APP_ID --os-image ${hash} --gcp-pcr0 ${GCP_PCR0}`;
    const verdict = await owner.run(`dstack verify https://${guest.hostname}:8443 ${expected} ${VENDOR_OPTIONS}`);
    expect(verdict).toMatch(/^SIMULATED, application/);
  });

  // `signer` has the boot flow of the tested release, and `gcp` one without epochs. Both are machines of the same application.
  describe('a planned rotation of the root', () => {
    const BOTH = ['signer', 'gcp'];
    const NEW_URL = KMS_URL.replace('//', '//root-1.');
    const epochs = (words: string): Promise<string> =>
      operator.run(
        `DSTACK_KMS_ADMIN_TOKEN=$(cat secrets/admin-0.token) dstack kms epochs ${words} --admin https://kms.example.com:13001 --root-ca kms-ca.pem`,
      );
    const metaAt = (url: string): string => `curl -sSk '${url}/prpc/GetMeta?json' -d '{}'`;
    const showsNewRoot = (url: string): Promise<void> =>
      expect
        .poll(() => operator.run(`${metaAt(url)} | jq -r .k256_pubkey`), { timeout: 60_000, interval: 500 })
        .toBe((JSON.parse(production.read('kms/root.json')) as Record<string, string>)['k256_pubkey']);

    async function expectNotesThroughGateway(...names: readonly string[]): Promise<void> {
      for (const name of names) {
        const url = `https://${vmm.guest(name).instanceId}-8080.gateway.example.com/note`;
        expect(await owner.run(`curl -sf --retry 3 --retry-all-errors ${url}`)).toBe(`written by ${name}`);
      }
    }

    async function registerBoth(certificate: 'cached' | 'renewed'): Promise<void> {
      await Promise.all(BOTH.map((name) => vmm.guest(name).register(certificate)));
      await expectNotesThroughGateway(...BOTH);
    }

    it('is advised only once the applications stay, and makes a new root current', async () => {
      for (const name of BOTH) await vmm.guest(name).run(`echo written by ${name} >/dstack/persistent/note`);
      await expectNotesThroughGateway(...BOTH);
      await epochs('create --json >root.json');
      await operator.run('dstack policy register-root root.json --root-epoch 1 --policy ~/policy.json');
      const stranded = new RegExp(`would\\s+strand[^.]*${vmm.guest('signer').deployment.appId}`);
      await vi.waitFor(() => expect(epochs('')).rejects.toThrow(stranded), 60_000);
      const activate = 'dstack policy activate-root --root-epoch 1 --policy ~/policy.json';
      await expect(operator.run(activate)).rejects.toThrow('machines would not boot');
      await operator.run('dstack policy stay --policy ~/policy.json');
      await vi.waitFor(() => epochs(''), 60_000);
      await operator.run(activate);
      await showsNewRoot(NEW_URL);
      await operator.run(`${metaAt(NEW_URL)} | jq -r .ca_cert >~/kms-ca-1.pem`);
    });

    it('running guests renew their certificates, and keep their gateway', () => registerBoth('renewed'));

    it('they boot again, with their disks, keys and secrets', async () => {
      await vmm.restart(...BOTH);
      await expectNotesThroughGateway(...BOTH);
      for (const name of BOTH)
        expect(JSON.parse(await sign('correct horse', `${vmm.guest(name).hostname}:8443`))).toEqual({
          mac: macWith(key),
        });
    });

    it('they keep their gateway when that restarts', async () => {
      await production.restartGateway();
      await registerBoth('cached');
    });

    it('one machine moves by the guide and keeps its disk, beside the other on the old root', async () => {
      await owner.follow(ROTATING, { from: 'The move on a dstack host', to: 'Finish the move' });
      await expectNotesThroughGateway('signer');
      expect(await keyOf(vmm.guest('signer'))).not.toBe(key);
      await expectSameKeyFromService(vmm.guest('signer'));
      expect(await keyOf(vmm.guest('signer'), SERVICE_SOCKET, { root_epoch: 0, app_epoch: 0 })).toBe(key);
      await registerBoth('renewed');
    });

    it('a disk before dstack 0.6.4 does not open under the new root', async () => {
      const { composeFile, kmsUrls } = vmm.guest('signer').deployment;
      Object.assign(vmm.guest('gcp').deployment, { composeFile, kmsUrls });
      await expect(vmm.restart('gcp')).rejects.toThrow('Error: Failed to open encrypted data disk');
      await vmm.remove('gcp');
    });

    it('the move is finished by the guide', async () => {
      await owner.follow(ROTATING, { from: 'Finish the move' });
      expect(JSON.parse(await sign('correct horse'))).toEqual({ mac: macWith(await keyOf(vmm.guest('signer'))) });
    });

    it('the gateway moves last, once its secret is sealed again, and the usual address serves the new root', async () => {
      const inFolder = (command: string): Promise<string> => operator.run(`(cd ~/gateway && ${command})`);
      const allow = 'dstack policy allow app-compose.json --policy ~/policy.json';
      await inFolder('cp app-compose.json previous.json && dstack init --force --root-ca ~/kms-ca-1.pem');
      await expect(inFolder(allow)).rejects.toThrow('cannot open its old disk');
      await inFolder(
        `touch dstack-app.toml && echo 'unsafe_allow_disk_migration = true' | cat - dstack-app.toml >new && mv new dstack-app.toml`,
      );
      await inFolder(`dstack init --force --root-ca ~/kms-ca-1.pem && ${allow}`);
      await inFolder('dstack policy revoke previous.json --policy ~/policy.json');
      await inFolder(`dstack policy move --app-id ${GATEWAY_APP_ID} --compose app-compose.json --policy ~/policy.json`);
      await showsNewRoot(KMS_URL);
      const { deployment } = vmm.guest('gateway');
      deployment.composeFile = production.read('gateway/app-compose.json');
      // The boot flow asks for the key of the earlier secret after `system-ready`, and has no proof.
      expect(await vmm.failedStart('gateway')).toContain('needs a proof');
      await operator.run(`(cd ~/gateway && dstack env seal --kms-url ${KMS_URL})`);
      deployment.sealed = { '.sealed-env': Buffer.from(production.read('gateway/.sealed-env')) };
      await production.restartGateway();
      await vmm.guest('signer').register('cached');
      await vmm.restart('signer');
      await expectNotesThroughGateway('signer');
    });
  });
});
