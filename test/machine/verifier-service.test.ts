import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { AGENT_VOLUMES, publishAgentService } from '../support/machine/agent-service.ts';
import { IMAGE_URL } from '../support/machine/front.ts';
import { LOCAL_KEY_PROVIDER } from '../support/machine/guest/launch.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { OS_IMAGES } from '../support/machine/os-images.ts';
import { Production, type Terminal } from '../support/machine/production.ts';
import { VENDOR_FOLDER, VENDOR_SETTINGS } from '../support/machine/vendors.ts';
import { VMM_TOKEN } from '../support/machine/vmm.ts';

const PAGE = 'docs/guides/verifier-service.md';
const { hash } = OS_IMAGES['dstack-0.5.11'];
const WAIT = 'curl -fsS --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/health';

/** All that a container gets beside the shipped files. */
const SIMULATED_VENDORS = {
  volumes: [`${VENDOR_FOLDER}:${VENDOR_FOLDER}:ro`],
  environment: {
    DSTACK_VERIFIER_ATTESTATION: JSON.stringify(VENDOR_SETTINGS),
    DSTACK_VERIFIER_IMAGE_DOWNLOAD_URL: IMAGE_URL,
    NODE_EXTRA_CA_CERTS: `${VENDOR_FOLDER}/site-ca.pem`,
  },
};

const production = new Production();
let operator: Terminal;
let application: string;

const imagesIn = (volume: string, folder: string): Promise<string> =>
  production.laptop.run(`ls /var/lib/docker/volumes/${volume}/_data/${folder}`, 'root');

describe('the container of the Verifier', () => {
  beforeAll(async () => {
    await production.start();
    operator = await production.terminal(CHECKOUT);
    // The evidence of this guest does not describe its OS image, so the service must download and store the image.
    const services = { 'dstack-agent': await publishAgentService(production.laptop) };
    production.write('docker-compose.yaml', JSON.stringify({ services, volumes: AGENT_VOLUMES }));
    production.write(
      'dstack-app.toml',
      `key_provider = "local"\nkey_provider_id = "${LOCAL_KEY_PROVIDER}"\nno_instance_id = true\nstorage_fs = "ext4"\n`,
    );
    // That OS image reads the pin only as the VMM of its own release writes it.
    production.vmm.release = '0.5';
    await operator.run(`(cd; dstack init --os-image ${hash})`);
    const machine = JSON.stringify({ name: 'app', image: 'dstack-0.5.11', vcpu: 2, memory: 2048 });
    await operator.run(`jq -Rs '{compose_file: .} + ${machine}' ~/app-compose.json |
      curl -fsS -H 'Authorization: Bearer ${VMM_TOKEN}' --data-binary @- '${production.vmm.url}/prpc/CreateVm?json'`);
    application = `http://${production.vmm.guest('app').hostname}:8091`;
    await operator.run(`curl -fs --retry 60 --retry-delay 1 --retry-all-errors ${application}/health`);
  });
  afterAll(() => production.stop());

  it('becomes healthy as the guide starts it, unprivileged and on loopback only', async () => {
    await operator.follow(PAGE, { from: 'Run it in production' });
    const facts = '{{.State.Health.Status}} {{.Config.User}} {{.HostConfig.ReadonlyRootfs}}';
    expect(await operator.run(`docker inspect -f '${facts}' $(docker compose ps -q)`)).toBe('healthy 65532:65532 true');
    expect(await operator.run('docker port $(docker compose ps -q)')).toBe('8080/tcp -> 127.0.0.1:8080');
    expect(await operator.run('curl -fsS http://127.0.0.1:8080/openapi.json')).toContain('/prpc/Verify');
    expect(await operator.run('docker compose logs')).not.toMatch(/"level":[456]0/);
  });

  it('gives a strict verdict, and keeps the OS image in its volume', async () => {
    const override = JSON.stringify({ services: { verifier: SIMULATED_VENDORS } });
    await operator.run(`echo '${override}' >docker-compose.override.yaml && docker compose up --detach && ${WAIT}`);
    const challenge = randomBytes(32).toString('hex');
    const request = `{evidence_text: ., challenge: "${challenge}", expect_file: $expect, accept: ["simulated"]}`;
    const summary = await operator.run(`curl -fsS '${application}/attestation?challenge=${challenge}' |
      jq -Rs --rawfile expect ~/expect.json '${request}' |
      curl -fsS -H 'Content-Type: application/json' --data-binary @- 'http://127.0.0.1:8080/prpc/Verify?json' | jq -r .summary`);
    expect(summary).toMatch(/^SIMULATED, application and operating system as expected/);
    expect(await imagesIn('dstack-verifier_cache', 'cache/images')).toBe(hash);
  });

  it('ends with status 0 on SIGTERM', async () => {
    await operator.run('docker compose stop');
    expect(await operator.run(`docker inspect -f '{{.State.ExitCode}}' $(docker compose ps -aq)`)).toBe('0');
  });

  it("takes the place of upstream's image, with a new volume for its cache", async () => {
    const volumes = [...SIMULATED_VENDORS.volumes, 'cache:/tmp/dstack-verifier/cache'];
    const verifier = { ...SIMULATED_VENDORS, image: 'dstack-verifier', ports: ['8080:8080'], volumes };
    production.write('upstream/compose.yaml', JSON.stringify({ services: { verifier }, volumes: { cache: {} } }));
    await operator.run(`cd ~/upstream && docker compose up --detach && ${WAIT}`);
    const response = await operator.run(
      `curl -fsS '${application}/attestation?challenge=01' | jq '{attestation}' | curl -fsS -d @- http://127.0.0.1:8080/verify`,
    );
    expect(JSON.parse(response)).toMatchObject({ is_valid: true, details: { app_info: { os_image_hash: hash } } });
    expect(await imagesIn('upstream_cache', 'images')).toBe(hash);
  });
});
