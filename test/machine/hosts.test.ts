// docs/guides/host-maintenance.md on three hosts. The application has a fourth.
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Guest } from '../support/machine/guest.ts';
import { deviceIdOf, newHost } from '../support/machine/host.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { OS_IMAGES } from '../support/machine/os-images.ts';
import { Production, type Terminal } from '../support/machine/production.ts';
import { VENDOR_OPTIONS } from '../support/machine/vendors.ts';
import type { Vmm } from '../support/machine/vmm.ts';
import { sampleOf } from '../support/sample.ts';
import { pinImage } from '../support/machine/pin-image.ts';

const [GUIDE, CONTAINERS] = ['docs/guides/host-maintenance.md', 'docs/guides/kms-in-containers.md'];
const NAMES = ['kms', 'kms-2', 'kms-3'];
const SPARES = ['spare-1', 'spare-2'];
const HOLDERS = ['security', 'operations'];
const AGENT = 'curl -sS --fail-with-body --unix-socket /var/run/dstack.sock http://localhost';

/** The site's policy service is another party's, whose policy the command cannot check. */
const STATUS = 'dstack fleet status --without policy';
const urlOf = (name: string, port = 12_001): string =>
  `https://${name}.example.com:${port + [...NAMES, ...SPARES].indexOf(name)}`;
const tableOf = (name: string): string =>
  `[[replica]]\nname = "${name}"\nurl = "${urlOf(name)}"\nadmin = "${urlOf(name, 13_001)}"\n`;

describe('host maintenance', () => {
  const production = new Production();
  const hosts = new Map<string, Vmm>();
  let operator: Terminal;
  let app: Guest;
  let key: string;
  beforeAll(() => production.start());
  afterAll(() => production.stop());

  const hostOf = (name: string): Vmm => hosts.get(NAMES[SPARES.indexOf(name)] ?? name) as Vmm;
  const onHostOf = (name: string, command: string): Promise<string> =>
    operator.run(`(DSTACK_VMM_URL=${hostOf(name).url}; ${command})`);
  const deploy = (name: string): Promise<string> =>
    onHostOf(name, `vmm CreateVm <machines/${name}/vm.json >${name}.id.json`);
  const refusedApply = (options = ''): Promise<string> => operator.run(`! dstack fleet apply ${options} 2>&1`);
  const status = async () => JSON.parse(await operator.run(`${STATUS} --json || true`));
  const editFleet = (edit: (text: string) => string): void =>
    production.write('kms/fleet.toml', edit(production.read('kms/fleet.toml')));
  const keyNow = (): Promise<string> => app.run(`${AGENT}/GetKey -d '{"path":"my-api-key"}' | jq -er .key`);

  /** A replica does that at its start, and otherwise once a minute. */
  async function lookAtPeers(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await hostOf(name).guest(name).run('docker restart dstack-kms-1');
      await operator.run(`curl -sk --retry 60 --retry-delay 1 --retry-all-errors --fail ${urlOf(name)}/ready`);
    }
  }

  async function expectSameKeyAndDisk(): Promise<void> {
    expect(await app.reboot()).toEqual([]);
    expect([await keyNow(), await app.run('cat /dstack/persistent/note')]).toEqual([key, 'kept']);
  }

  it('three replicas show their hosts, and apply backs their root up', async () => {
    const own: Record<string, string> = { [tableOf('kms-2')]: `${tableOf('kms-2')}\n${tableOf('kms-3')}` };
    for (const holder of HOLDERS) {
      const identity = await generateX25519Identity();
      production.write(`${holder}.key`, `${identity}\n`);
      own[`<public key of ${holder}>`] = await identityToRecipient(identity);
    }
    for (const name of NAMES) hosts.set(name, await production.addHost());
    operator = await production.terminal(CHECKOUT, own);
    await operator.run(`DSTACK_VMM_URL=${hostOf('kms').url}`);
    await operator.follow(CONTAINERS, { to: 'The image with every command' });
    await operator.follow('docs/guides/run-a-kms.md', { to: '5. Add the other replicas' });
    production.write('vmm.sh', await operator.run('declare -f vmm'));
    for (const name of NAMES.slice(1)) await deploy(name);
    const devices = NAMES.map((name) => deviceIdOf(hostOf(name).host));
    const confine = (listed: readonly string[]): Promise<string> =>
      operator.run(
        `jq '.kms |= {mrAggregated, devices: ${JSON.stringify(listed)}}' ~/policy.json >~/new && cat ~/new >~/policy.json`,
      );
    await confine(devices.slice(0, 2));
    expect(await refusedApply()).toMatch(
      new RegExp(`kms-3 got no keys: .*allow the device ${devices[2]}\\. The steps are in \\S+$`),
    );
    await confine(devices);
    expect(await operator.run('dstack fleet apply')).toContain('Give every holder a copy');

    const before = await status();
    expect(before.replicas).toMatchObject(NAMES.map((name) => ({ name, host: deviceIdOf(hostOf(name).host) })));
    expect(before.findings).toEqual([]);
    expect(await operator.run(STATUS)).not.toMatch(/host updates|share a host/);
    const reader = await production.terminal('~/kms');
    await reader.run('NAME=kms-2');
    await reader.follow(GUIDE, { from: 'A replica of a fleet', to: 'An application' });
  });

  it('an application gets its key', async () => {
    const { hash } = OS_IMAGES['dstack-0.6.9'];
    const machine = {
      name: 'app',
      image: 'dstack-0.6.9',
      vcpu: 2,
      memory: 2048,
      kms_urls: NAMES.map((one) => urlOf(one)),
    };
    await operator.run(`(mkdir ~/app && cd ~/app && DSTACK_VMM_URL=${production.vmm.url} &&
      echo 'services: { web: { image: busybox, init: true, command: sleep 3600 } }' >docker-compose.yaml &&
      ${pinImage('busybox')} &&
      dstack init --root-ca ~/kms/kms-ca.pem --os-image ${hash} && dstack policy allow app-compose.json --policy ~/policy.json &&
      jq --rawfile compose app-compose.json '{compose_file: $compose, app_id: .appId} + ${JSON.stringify(machine)}' expect.json |
        vmm CreateVm >vm-id.json)`);
    app = production.vmm.guest('app');
    key = await keyNow();
    await app.run('echo kept >/dstack/persistent/note');
  });

  it('every host is updated by the guide under traffic: no call fails, and no record is lost', async () => {
    await lookAtPeers(NAMES);
    // The KMS signs each of these certificates, and records its name.
    const traffic = app.run(`n=0; until [ -e /run/enough ]; do n=$((n + 1))
      ${AGENT}/GetTlsKey -d '{"subject":"call-'$n'"}' >/run/answer 2>&1 || echo "call-$n: $(cat /run/answer)"; sleep 0.5
    done; echo $n`);
    traffic.catch(() => undefined);
    const changes = {
      kms: [{ cpuSvn: 2 }, ''],
      'kms-2': [{ cpuSvn: 2, qemu: '10.0.0' }, 'machine.qemu = "10.0.0"\n'],
      'kms-3': [{ keyProvider: '7c'.repeat(32) }, `machine.key_provider = "${'7c'.repeat(32)}"\n`],
    } as const;
    for (const [name, [change, line]] of sampleOf('updated hosts', Object.entries(changes), 1)) {
      const reader = await production.terminal('~/kms', { 'kms-2': name, 'dstack fleet status': STATUS });
      await reader.run(`. ~/vmm.sh; DSTACK_VMM_URL=${hostOf(name).url}`);
      await reader.follow(GUIDE, { to: '2. Retire it' });
      editFleet((text) => text.replace(tableOf(name), ''));
      await reader.follow(GUIDE, { from: '2. Retire it', to: '3. Have the host updated' });
      await hostOf(name).update(change);
      editFleet((text) => `${text}\n${tableOf(name)}${line}`);
      await reader.follow(GUIDE, { from: '4. Deploy it again', to: 'If a host was updated without you' });

      const watchers = NAMES.filter((other) => other !== name);
      await lookAtPeers(watchers);
      const alarms = async (): Promise<string[]> =>
        (await status()).problems.flatMap((text: string) => /replaced.*`(.*)`/.exec(text)?.[1] ?? []);
      await expect.poll(alarms, { timeout: 90_000, interval: 2_000 }).toHaveLength(watchers.length);
      for (const command of await alarms()) await reader.run(command);
    }
    await app.run('touch /run/enough');
    const calls = await traffic;
    expect(calls).toMatch(/^\d{2,}$/);

    await operator.run(`dstack fleet backup && ${STATUS}`);
    const records = await operator.run(
      'for log in audit/* audit/*/earlier-*; do dstack audit export $log || echo call-0; done',
    );
    const expected = Array.from({ length: Number(calls) }, (_, at) => `call-${at + 1}`);
    expect(new Set(records.match(/call-\d+/g))).toEqual(new Set(expected));
    await expectSameKeyAndDisk();
  });

  async function restoreTo(name: string): Promise<void> {
    const address = new URL(urlOf(name)).host;
    for (const holder of HOLDERS)
      await operator.run(`dstack kms restore ${address} ${VENDOR_OPTIONS} --identity ~/${holder}.key \\
        --backup "$(ls -d backups/*/backup.json | tail -1)" --expected-root $(jq -r .k256_pubkey roots/0.json) \\
        --measurement $(jq -r .measurement machines/${name}/machine.json) || [ ${holder} = ${HOLDERS[0]} ]`);
    await operator.run(`dstack kms finish ${address}`);
  }

  const removeAll = async (names: readonly string[]): Promise<void> => {
    for (const name of names) await onHostOf(name, `vmm RemoveVm <${name}.id.json`);
  };

  async function restoreToSameMachines(): Promise<void> {
    expect(await onHostOf('kms', '! vmm CreateVm <machines/kms/vm.json')).toContain('port mapping conflicts');
    await removeAll(NAMES);
    for (const name of NAMES) await deploy(name);
    await restoreTo(/restore a backup to (\S+),/.exec(await refusedApply())?.[1] ?? '');
    await operator.run('dstack fleet apply');
  }

  async function restoreThroughSpares(): Promise<void> {
    editFleet((text) => text.replaceAll(/^(machine\.)?qemu = .*/gm, '$1qemu = "9.1.0"'));
    expect(await refusedApply()).toContain('now has another machine.qemu');
    const [head = '', tables = ''] = production.read('kms/fleet.toml').split(/(?=\[\[replica)([^]*)/);
    editFleet(() => head + SPARES.map(tableOf).join(''));
    const without = NAMES.map((name) => `--without ${name}`).join(' ');
    expect(await refusedApply(without)).toMatch(/Deploy spare-1.*Deploy spare-2/s);
    for (const name of SPARES) await deploy(name);
    await restoreTo('spare-1');
    await operator.run(`dstack fleet apply ${without}`);
    await removeAll(NAMES);
    editFleet((text) => text + tables);
    await refusedApply();
    for (const name of NAMES) await deploy(name);
    await operator.run('dstack fleet apply');
    editFleet(() => head + tables);
    await operator.run('dstack fleet apply');
    await removeAll(SPARES);
  }

  const AT_ONCE = [
    ['microcode', { cpuSvn: 3 }, restoreToSameMachines],
    ['QEMU', { qemu: '9.1.0' }, restoreThroughSpares],
  ] as const;

  it.each(sampleOf('updates at once', AT_ONCE, 1))(
    'after all hosts got another %s at once, the backup restores the same keys',
    async (_, change, restore) => {
      for (const name of NAMES) await hostOf(name).update(change);
      for (const name of NAMES)
        expect(await onHostOf(name, `vmm GetInfo <${name}.id.json`)).toContain('Failed to open encrypted data disk');
      await restore();
      await expectSameKeyAndDisk();
    },
  );

  it('an application on another host is told its device, and has its disk once that is allowed', async () => {
    const owner = await production.terminal('~/app');
    await owner.run(`dstack policy allow app-compose.json --device ${deviceIdOf(app.host)} --policy ~/policy.json`);
    app.host = { ...newHost('another'), cpuSvn: 9, qemu: '10.0.0' };
    Object.assign(app.deployment, { vcpu: 4, memory: 4096 });
    const refusal = /on this device: verify and allow the device (\w{64}) \[DEVICE_NOT_LISTED device_id=\1\]/;
    const [, named = ''] = refusal.exec(await production.vmm.failedStart('app')) ?? [];
    expect(named).toBe(deviceIdOf(app.host));
    const token = 'DSTACK_KMS_ADMIN_TOKEN=$(cat "$(ls -v secrets/admin-*.token | tail -1)")';
    const refused = `${token} dstack kms refused --admin ${urlOf('kms', 13_001)} --root-ca kms-ca.pem`;
    expect(await operator.run(refused)).toContain(named);

    await owner.run(`. ~/vmm.sh; DEVICE=${named}`);
    await owner.follow(GUIDE, { from: 'An application' });
    expect([await keyNow(), await app.run('cat /dstack/persistent/note')]).toEqual([key, 'kept']);
  });

  it("a replica's disk is locked by each change that the table names, and opens when that is undone", async () => {
    const kms = hostOf('kms').guest('kms');
    const [host, deployment] = [kms.host, { ...kms.deployment }];
    const rows = [
      [{ qemu: '10.0.0' }, {}],
      [{ name: 'another' }, {}],
      [{}, { image: 'own-0.6.9' }],
      [{}, { vcpu: 2 }],
      [{}, { memory: 8192 }],
    ];
    for (const [ofHost, ofMachine] of sampleOf('locking changes', rows, 1)) {
      kms.host = { ...host, ...ofHost };
      Object.assign(kms.deployment, deployment, ofMachine);
      expect(await kms.reboot()).toEqual(['dstack-prepare.service']);
      expect(await kms.journal('dstack-prepare')).toContain('Failed to open encrypted data disk');
    }
    Object.assign(kms.deployment, deployment);
    kms.host = host;
    kms.pinVersion = 2;
    kms.hotplugOff = false;
    expect(await kms.reboot()).toEqual(['dstack-prepare.service']);
    kms.hotplugOff = true;
    expect(await kms.reboot()).toEqual([]);
  });
});
