import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.js';
import { Guest } from '../support/machine/guest.js';
import { newHost } from '../support/machine/host.js';
import { CHECKOUT } from '../support/machine/laptop.js';
import { OS_IMAGES } from '../support/machine/os-images.js';
import { Production, type Terminal } from '../support/machine/production.js';
import { GCP_PCR0, VENDOR_OPTIONS } from '../support/machine/vendors.js';
import { portsAnswer } from '../support/machine/vmm.js';

const GCP = 'docs/guides/gcp.md';
const IMAGE = 'dstack-cloud-0.6.0';
const APP_ID = 'a7'.repeat(20);

/** Has the layout of the guide's file. Its auth service passes each question on to the policy service of the site. */
const THEIR_FILE = `# A comment

services:
  auth-api:
    image: node:24-slim
    ports: ["\${AUTH_HTTP_PORT:?}:8000"]
    environment: [NODE_TLS_REJECT_UNAUTHORIZED=0]
    volumes: [auth-state:/state]
    init: true
    command:
      - node
      - -e
      - |
        http.createServer((request, response) => {
          const passed = https.request('https://policy.example.com' + request.url, { method: request.method });
          request.pipe(passed).on('response', (answer) => answer.pipe(response.writeHead(answer.statusCode)));
        }).listen(8000);

  kms:
    image: theirs

volumes:
  auth-state:
`;

describe('the dstack-cloud guides', () => {
  const production = new Production();
  const guests: Guest[] = [];
  let operator: Terminal;
  beforeAll(() => production.start());
  afterAll(async () => {
    for (const guest of guests) await guest.stop();
    await production.stop();
  });

  /** Stands in for `dstack-cloud deploy`. */
  async function deploy(name: string, settings: object = { key_provider: 'tpm', no_instance_id: true }) {
    const compose = {
      manifest_version: 2,
      name,
      runner: 'docker-compose',
      docker_compose_file: await operator.run('cat docker-compose.yaml'),
      key_provider_id: '',
      pre_launch_script: 'echo AUTH_HTTP_PORT=18000 > .env',
      ...settings,
    };
    const composeFile = JSON.stringify(compose, null, 2);
    production.write('deployed.json', composeFile);
    await operator.run(
      `mkdir -p shared && cp ~/deployed.json shared/app-compose.json && echo '{"app_id":"${APP_ID}"}' >app.json`,
    );
    const machine = { image: IMAGE, vcpu: 4, memory: 16_384, kmsUrls: ['https://kms.example.com:12001'] } as const;
    const guest = new Guest(name, { ...machine, composeFile, appId: APP_ID, userConfig: '{}', sealed: {} });
    guests.push(guest);
    return guest;
  }

  async function boot(guest: Guest): Promise<void> {
    const failed = await guest.boot();
    if (failed.length > 0) throw new Error(await guest.journal(...failed));
    await portsAnswer(guest);
  }

  const changePolicy = (filter: string): Promise<string> =>
    operator.run(
      `jq --arg mr "$MR" --arg device "$DEVICE" --arg image "$IMAGE" '${filter}' ~/policy.json >~/new && cat ~/new >~/policy.json`,
    );
  const register = (): Promise<string> =>
    changePolicy(
      '.osImages = [$image] | .kms |= {mrAggregated: (.mrAggregated + [$mr]), devices: (.devices + [$device])}',
    );
  const rootOf = (name: string): Promise<string> =>
    operator.run(`curl -sSk 'https://${name}.example.com:12001/prpc/GetMeta?json' -d '{}' | jq -er .k256_pubkey`);
  const terminal = async (folder: string, own = {}): Promise<Terminal> => {
    const digest = operator === undefined ? '' : await operator.run('echo $DIGEST');
    const opened = await production.terminal(folder, {
      '--online': `${VENDOR_OPTIONS} --gcp-pcr0 ${GCP_PCR0}`,
      ...own,
    });
    await opened.run(
      `CLONE=${CHECKOUT} GUIDE=~/guide IMAGE=${OS_IMAGES[IMAGE].hash} DIGEST=${digest} PROJECT=${DEVELOPMENT_GCP_PROJECT}`,
    );
    return opened;
  };

  it('our KMS runs beside their auth service, and is registered by signed values', async () => {
    production.write('guide/workshop/kms/docker-compose.direct.yaml', THEIR_FILE);
    operator = await terminal(CHECKOUT);
    await operator.follow('docs/guides/kms-in-containers.md', { to: 'The first KMS on a dstack host' });
    // The other files deploy the lean image, and this one the image with every command.
    await operator.run('DIGEST=$(skopeo inspect --format {{.Digest}} docker://registry.example.com/dstack-kms:1)');
    await operator.run('mkdir ~/kms-prod ~/kms-2 ~/workload && cd ~/kms-prod');
    await operator.follow(GCP, { to: 'Register the KMS' });
    await boot(await deploy('kms'));

    await operator.follow(GCP, { from: 'Register the KMS', to: 'Bootstrap it' });
    const shown = `curl -sS 'http://kms.example.com:12001/prpc/Onboard.GetAttestationInfo?json'`;
    expect(await operator.run('echo $MR $DEVICE')).toBe(
      await operator.run(`${shown} | jq -r '.mr_aggregated + " " + .device_id'`),
    );
    const page = `curl -sS -o /dev/null -w '%{http_code}' -H 'Sec-Fetch-Mode: navigate' -H 'Sec-Fetch-Site: none' http://kms.example.com:12001/`;
    expect(await operator.run(page)).toBe('200');
    await register();
    await operator.follow(GCP, { from: 'Bootstrap it', to: 'Run a workload' });
  });

  it('on another host it names its device, and serves the same root once the guide has allowed that', async () => {
    const [kms] = guests as [Guest];
    const before = await operator.run('echo $MR $DEVICE');
    kms.host = { ...newHost('another'), cpuSvn: 2, qemu: '10.0.0' };
    expect(await kms.reboot()).toEqual([]);
    await portsAnswer(kms);
    const ask = (path: string) => () => operator.run(`curl -sk 'https://kms.example.com:12001/${path}' || true`);
    await expect.poll(ask('ready'), { timeout: 60_000 }).toContain('does not list the device of this KMS');

    await operator.follow(GCP, { from: 'Register the KMS', to: 'Bootstrap it' });
    const [mr, device] = (await operator.run('echo $MR $DEVICE')).split(' ');
    expect([before.startsWith(`${mr} `), before.endsWith(` ${device}`)]).toEqual([true, false]);
    expect(await ask('prpc/GetTempCaCert?json')()).toContain(`verify and allow the device ${device} by docs/`);
    await changePolicy('.kms.devices += [$device]');
    await operator.follow('docs/guides/host-maintenance.md', {
      from: 'A KMS on Google Cloud',
      to: 'A replica of a fleet',
    });
    expect(await rootOf('kms')).toBe(await operator.run('jq -r .k256_pubkey bootstrap.json'));
  });

  it('a workload that pins it gets its key', async () => {
    const pin = await operator.run('jq -r .ca_pubkey bootstrap.json');
    await operator.run(
      `cd ~/workload && echo 'services: { web: { image: busybox, init: true, command: sleep 600 } }' >docker-compose.yaml`,
    );
    const guest = await deploy('workload', { key_provider: 'kms', key_provider_id: pin });
    const hash = await operator.run('sha256sum <shared/app-compose.json | head -c 64');
    await changePolicy(`.apps["${APP_ID}"].composeHashes = ["${hash}"]`);
    await boot(guest);
    const key = `curl -sS --unix-socket /var/run/dstack.sock http://localhost/GetKey -d '{"path":"my-api-key"}'`;
    expect(await guest.run(`${key} | jq -r .key`)).toMatch(/^[0-9a-f]{64}$/);
    const verifier = await terminal('~/workload', { 'kms.example.com': 'workload.example.com' });
    await verifier.follow(GCP, { from: 'Register the KMS', to: 'Bootstrap it' });
    await guest.shutDown();
  });

  it('a second KMS joins once it is registered', async () => {
    operator = await terminal('~/kms-2', { 'kms.example.com:8090': 'kms-2.example.com:8090' });
    await operator.follow(GCP, { from: 'Replace a KMS', to: 'Let it join' });
    await boot(await deploy('kms-2'));
    await operator.follow(GCP, { from: 'Register the KMS', to: 'Bootstrap it' });
    await register();
    await operator.follow(GCP, { from: 'Let it join' });
    expect(await rootOf('kms-2')).toBe(await rootOf('kms'));
  });

  it('the image of an enclave is built, and has what its start script needs', async () => {
    const builder = await production.terminal(CHECKOUT, {
      'docker build': 'docker build --build-arg BASE=debian:13-slim',
    });
    await builder.follow('docs/guides/nitro-enclaves.md');
    // `agent.toml` is not filled in, so the agent ends, and the application must not start.
    const started = await builder.run('docker run --rm my-enclave /usr/bin/start-with-agent echo started 2>&1; true');
    expect(started).toContain('key_provider_id');
    expect(started).not.toMatch(/started|No such file/);
  });
});
