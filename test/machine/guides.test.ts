import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { filled } from '../support/deploy/filled-template.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { OS_IMAGES, type OsImageName } from '../support/machine/os-images.ts';
import { KMS_URL, Production, sitePins, type Terminal } from '../support/machine/production.ts';
import { VENDOR_OPTIONS } from '../support/machine/vendors.ts';
import { portsAnswer } from '../support/machine/vmm.ts';
import { pinImage } from '../support/machine/pin-image.ts';

// The guides beside the main job, and what happens off their path.

const production = new Production();
const { vmm } = production;
let operator: Terminal;

const rootOf = (url: string): Promise<string> =>
  operator.run(`curl -sS --cacert ~/kms-ca.pem '${url}/prpc/GetMeta?json' -d '{}' | jq -er .k256_pubkey`);

/** Deploys the app-compose.json of the operator's folder. @param more a jq object of further fields */
async function deploy(name: string, image: OsImageName, more = '{}'): Promise<void> {
  const machine = JSON.stringify({ name, image, vcpu: 2, memory: 2048, kms_urls: [KMS_URL] });
  await operator.run(`dstack policy allow app-compose.json --policy ~/policy.json`);
  await operator.run(`dstack policy allow --os-image ${OS_IMAGES[image].hash} --policy ~/policy.json`);
  await operator.run(
    `jq --rawfile compose app-compose.json '{compose_file: $compose, app_id: .appId} + ${machine} + ${more}' expect.json | vmm CreateVm`,
  );
}

const init = (image: OsImageName): Promise<string> =>
  operator.run(`dstack init --force --root-ca ~/kms-ca.pem --os-image ${OS_IMAGES[image].hash}`);

const hexOf = (file: string): Promise<string> => operator.run(`basenc --base16 -w0 ${file}`);

describe('production', () => {
  beforeAll(async () => {
    await production.start();
    operator = await production.terminal(CHECKOUT);
  });
  afterAll(() => production.stop());

  describe('a KMS in containers', () => {
    it('is deployed, and a second one joins it', async () => {
      await operator.follow('docs/guides/kms-in-containers.md');
      await operator.follow('docs/guides/run-a-kms.md');
      await operator.follow('docs/guides/kubernetes.md');
      await operator.run('cd ~/kms && cp kms-ca.pem ~');
      expect(await rootOf('https://kms-2.example.com:12002')).toBe(await rootOf(KMS_URL));
    });

    it('measures what the page on a KMS by hand computes', async () => {
      await operator.run('cd machines/kms');
      await operator.follow('docs/reference/kms-by-hand.md', {
        from: '1. Compute the measurement',
        to: '2. Write the policy',
      });
      await operator.run(
        `dstack verify ~/kms/roots/0.json --expect expect.json --accept root-keys,simulated ${VENDOR_OPTIONS}`,
      );
      await operator.run('cd ~');
      await operator.follow('docs/reference/kms-configuration.md');
    });

    it('is told by `kms check` that its user could not store the root keys', async () => {
      production.write(
        'check.toml',
        `[core]
        cert_dir = "/var/lib/kms/keys"
        attestation.urls.pccs = "http://127.0.0.1:1"
        admin.auth_token_hash = "${'ad'.repeat(32)}"
        auth_api.file.path = "policy.json"`,
      );
      const { status, stdout } = await production.laptop.attempt('dstack kms check --config check.toml');
      expect(status).toBe(1);
      expect(stdout).toMatch(/^ *failed +key directory .* user 1000 cannot write to \/var\/lib \(EACCES\)/m);
    });

    it('cannot open its disk after an edit, and has its root again with the old file', async () => {
      const root = await rootOf(KMS_URL);
      const kms = vmm.guest('kms');
      const { composeFile } = kms.deployment;
      kms.deployment.composeFile = composeFile.replace('policy.example.com', 'other.example.com');
      expect(await kms.reboot()).toEqual(['dstack-prepare.service']);
      expect(await kms.journal('dstack-prepare')).toContain('Failed to open encrypted data disk');
      // The second KMS stands alone.
      expect(await rootOf('https://kms-2.example.com:12002')).toBe(root);

      kms.deployment.composeFile = composeFile;
      expect(await kms.reboot()).toEqual([]);
      await portsAnswer(kms);
      expect(await rootOf(KMS_URL)).toBe(root);
      await vmm.remove('kms-2');
    });

    it('runs the measured configuration after an edit, where the disk outlives that', async () => {
      const template = await operator.run(
        `sed "s/sha256:<digest>/$DIGEST/; /expected_root =/d; /join =/d; /auto_bootstrap_domain =/d" ${CHECKOUT}/deploy/kms/docker-compose.yaml`,
      );
      const names = { '<registry>': 'registry.example.com', '<policy service>': 'policy.example.com' };
      production.write('by-hand.yaml', filled(template, { ...names, ...sitePins() }));
      await operator.run('mkdir ~/kms-3 && cd ~/kms-3 && cp ~/by-hand.yaml docker-compose.yaml');
      await init('dstack-0.6.9');
      await deploy('kms-3', 'dstack-0.6.9');
      const kms = vmm.guest('kms-3');
      const log = (): Promise<string> => kms.run('docker logs dstack-kms-1 2>&1');
      expect(await log()).toContain('webhook https://policy.example.com');
      expect(await log()).not.toContain('cache_dir: ');

      // The folder that the KMS uses where none is named.
      await operator.run(`sed -i 's/policy.example.com/other.example.com/; /cache_dir/d' docker-compose.yaml`);
      await init('dstack-0.6.9');
      await operator.run('dstack policy allow app-compose.json --policy ~/policy.json');
      kms.deployment.composeFile = production.read('kms-3/app-compose.json');
      expect(await kms.reboot()).toEqual([]);
      await portsAnswer(kms);
      expect(await log()).toContain('webhook https://other.example.com');
      expect(await log()).not.toContain('policy.example.com');
      expect(await log()).toContain('core.image.cache_dir: user 65532 cannot write to /usr/share (EACCES)');
      await vmm.remove('kms-3');
    });
  });

  describe('other OS images', () => {
    const sign = (host: string, token: string): Promise<string> =>
      operator.run(
        `curl -sk --retry 3 --retry-all-errors -H 'Authorization: Bearer ${token}' '${host}/sign?message=hello'`,
      );
    let mac: string;
    let owner: Terminal;
    beforeAll(() => production.deployGateway());

    it('the guide deploys the Python example on an image of 0.5, which the KMS downloads and keeps', async () => {
      const { hash } = OS_IMAGES['dstack-0.5.11'];
      await operator.run(`dstack policy allow --os-image ${hash} --policy ~/policy.json`);
      vmm.release = '0.5';
      owner = await production.terminal('~', {
        '<hash of the OS image>': hash,
        'dstack-0.6.9': 'dstack-0.5.11',
        'env seal': 'env seal --legacy',
        '.sealed-env': '.encrypted-env',
        sealed_env: 'encrypted_env',
        '--online': `${VENDOR_OPTIONS} --os-image ~/dstack-0.5.11`,
      });
      await owner.follow('docs/guides/deploying.md', { to: 'Upgrade' });
      const guest = vmm.guest('signer');
      expect(guest.keysFile()).not.toHaveProperty('sealed_env_key');
      mac = await sign(`https://${guest.hostname}:8443`, 'correct horse');
      expect(mac).toMatch(/^\{"mac": "[0-9a-f]{64}"\}$/);
      const kept = await vmm.guest('kms').run('ls /var/lib/docker/volumes/dstack_keys/_data/cache/images');
      expect(kept).toBe(hash);
    });

    it('it keeps its key, its secret and its disk on an OS image with our agent', async () => {
      vmm.release = 'tested';
      const builder = await production.terminal('~', { 'dstack-0.6.9': 'own-0.6.9' });
      production.write('vmm.sh', await owner.run('declare -f vmm'));
      await builder.run('. ~/vmm.sh; cd ~/signer');
      const guest = vmm.guest('signer');
      await guest.run('echo kept >/dstack/persistent/note');
      const early = await builder.run(`jq '.image = "own-0.6.9"' vm-id.json | vmm UpdateVm || true`);
      expect(early).toContain('vm should be stopped before resize');
      await builder.follow('docs/guides/os-image.md');
      expect(guest.deployment.image).toBe('own-0.6.9');
      expect(await guest.run('curl -fsS http://localhost:8090/attestation')).toContain(guest.deployment.appId);
      expect(await sign(`https://${guest.hostname}:8443`, 'correct horse')).toBe(mac);
      expect(await guest.run('cat /dstack/persistent/note')).toBe('kept');
    });

    it('its pin needs a host that sets MRCONFIGID, in a version that the image knows', async () => {
      vmm.startsPinned = false;
      await expect(vmm.restart('signer')).rejects.toThrow('use_mrconfigid is disabled');
      vmm.startsPinned = true;
      await owner.run(`jq '.image = "dstack-0.5.11"' vm-id.json | vmm UpdateVm`);
      await expect(owner.run('vmm StartVm <vm-id.json')).rejects.toThrow('Error: Invalid mr_config_id version');
      await vmm.remove('signer');
    });

    it('examples/hello gets `dstack run` by one COPY, serves behind the gateway, and ends on SIGTERM', async () => {
      await operator.run(
        `cp -R ${CHECKOUT}/examples/hello ~ && cd ~/hello && echo 'gateway_enabled = true' >dstack-app.toml`,
      );
      await operator.run(`mkdir -p node_modules/@dstack && cp -R ${CHECKOUT}/sdk/typescript node_modules/@dstack/sdk`);
      const image = 'registry.example.com/hello:1';
      await operator.run(
        `docker build -q -f Containerfile --build-arg DSTACK=registry.example.com/dstack-kms:1 -t ${image} . && docker push -q ${image}`,
      );
      await operator.run(pinImage(image));
      await init('dstack-0.6.9');
      await operator.run(`dstack env seal --legacy example.env --kms-url ${KMS_URL}`);
      await deploy('hello', 'dstack-0.6.9', `{encrypted_env: "${await hexOf('.encrypted-env')}"}`);
      const guest = vmm.guest('hello');
      const url = `https://${guest.deployment.appId}-3000.gateway.example.com`;
      expect(await sign(url, 'correct horse')).toMatch(/^\{"mac":"[0-9a-f]{64}"\}$/);
      const verdict = await operator.run(
        `dstack verify ${url} --expect expect.json --accept simulated,forwarded ${VENDOR_OPTIONS}`,
      );
      expect(verdict).toMatch(/^SIMULATED, application, operating system and KMS as expected/);
      // Docker ends a container that ignores the signal with SIGKILL, and status 137.
      const status = await guest.run(
        `docker stop dstack-hello-1 >/dev/null; docker inspect -f '{{.State.ExitCode}}' dstack-hello-1`,
      );
      expect(['0', '143']).toContain(status);
      await vmm.remove('hello');
    });

    describe('values that systemd and a shell treat specially', () => {
      const values = { PLAIN: `a "b" 'c' $d \`e\` #f ü`, LINES: 'one\ntwo', SLASHES: String.raw`a\\b` };
      const printed = async (service: string): Promise<unknown> => {
        const name = `dstack-${service}-1`;
        return JSON.parse(await vmm.guest('values').run(`docker wait ${name} >/dev/null; docker logs ${name} 2>&1`));
      };

      beforeAll(async () => {
        const print = ['node', '-p', `JSON.stringify(process.env, ${JSON.stringify(Object.keys(values))})`];
        const image = 'registry.example.com/hello:1';
        const services = {
          'boot-flow': { image, command: print, environment: Object.keys(values) },
          run: {
            image,
            command: ['/opt/dstack/bin/dstack', 'run', '--sealed-env', '/run/sealed-env', '--', ...print],
            volumes: ['/var/run/dstack.sock:/var/run/dstack.sock', '/dstack/user_config:/run/sealed-env:ro'],
          },
        };
        await operator.run('mkdir ~/values && cd ~/values');
        production.write('values/docker-compose.yaml', JSON.stringify({ services }));
        production.write('values/.env', `PLAIN="a \\"b\\" 'c' $d \`e\` #f ü"\nLINES='one\ntwo'\nSLASHES='a\\\\b'\n`);
        await operator.run(pinImage(image));
        vmm.release = '0.5';
        await init('own-0.5.11');
        await operator.run(`dstack env seal --kms-url ${KMS_URL} && dstack env seal --legacy --kms-url ${KMS_URL}`);
        const sealed = await operator.run('jq -Rs . .sealed-env');
        await deploy(
          'values',
          'own-0.5.11',
          `{encrypted_env: "${await hexOf('.encrypted-env')}", user_config: ${sealed}}`,
        );
      });

      it('the boot flow changes only line breaks and backslashes', async () => {
        expect(await printed('boot-flow')).toEqual({
          ...values,
          LINES: String.raw`one\ntwo`,
          SLASHES: String.raw`a\b`,
        });
      });

      it('`dstack run` opens the new format with a key that the agent fetches, and keeps every byte', async () => {
        expect(vmm.guest('values').keysFile()).not.toHaveProperty('sealed_env_key');
        expect(await printed('run')).toEqual(values);
      });
    });

    it('dstack 0.5 ignores .sealed-env, and `:?` makes that a failed boot', async () => {
      await vmm.remove('values');
      await operator.run('mkdir ~/strict && cd ~/strict && echo TOKEN=secret >.env');
      const services = { app: { image: 'busybox', environment: { TOKEN: '${TOKEN:?}' } } };
      production.write('strict/docker-compose.yaml', JSON.stringify({ services }));
      await operator.run(pinImage('busybox'));
      await init('dstack-0.5.11');
      await operator.run(`dstack env seal --kms-url ${KMS_URL}`);
      await expect(deploy('strict', 'dstack-0.5.11', `{sealed_env: "${await hexOf('.sealed-env')}"}`)).rejects.toThrow(
        'required variable TOKEN is missing a value',
      );
    });
  });
});
