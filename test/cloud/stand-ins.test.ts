import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { GCP_FIRMWARE_PCR0 } from '../../src/attestation/appraisal/known-images.ts';
import type { Hex } from '../../src/kms/policy/chain/abi.ts';
import { Cloud } from '../support/machine/cloud/cloud.ts';
import type { Terminal } from '../support/machine/terminal.ts';

const KEY = { key: expect.stringMatching(/^[0-9a-f]{64}$/) };

const kmsFile = (contract: string, project: string, digest: string): string => `configs:
  kms.toml:
    content: |
      [core]
      cert_dir = "/var/lib/kms/keys"
      admin.auth_token_hash = "${'ab'.repeat(32)}"
      gcp_projects = ["${project}"]
      image.cache_dir = "/var/lib/kms/cache"
      auth_api.type = "chain"
      auth_api.insecure_allow_public_cas = true
      [core.auth_api.chain]
      rpc_urls = [${[...'abc'].map((name) => `{ url = "https://${name}.example.com/v3/{key}", key_env = "${name.toUpperCase()}_KEY" }`).join(', ')}]
      kms_contract = "${contract}"
      chain_id = 31337
volumes: { keys: {} }
services:
  kms:
    image: registry.example.com/dstack-kms@${digest}
    restart: always
    ports: ["12001:8000"]
    env_file: /dstack/.host-shared/.user-config
    volumes: [/var/run/dstack.sock:/var/run/dstack.sock, keys:/var/lib/kms]
    configs: [{ source: kms.toml, target: /etc/kms/kms.toml }]
`;

let cloud: Cloud;
let run: Terminal['run'];
let contract: Hex;

const refused = (command: string): Promise<string> => run(`! ${command} 2>&1`);
const register = (entries: string): Promise<string> =>
  run(`dstack chain register --rpc-url $RPC --contract ${contract} --chain-id $CHAIN_ID ${entries}`);

/** Schedules the calls of a script of `register` as one batch of the Safe, and executes them after the delay. */
async function govern(entries: string): Promise<void> {
  await run('rm -rf ~/safe && mkdir ~/safe');
  await register(`${entries} --safe ~/safe/batch.json`);
  await run('safe-import ~/safe/batch.json');
  expect(await refused('safe-import ~/safe/batch-2.json')).toContain('revert');
  await run('pass-delay && safe-import ~/safe/batch-2.json && simulate finalize');
}

/** Creates an application's contract, which the reader's wallet owns. @returns its id */
async function newApplication(): Promise<string> {
  const call = 'deployAndRegisterApp(address,bool,bool,bool,bytes32,bytes32)';
  const send = `cast send ${contract} '${call}' $WALLET false false true $(cast hash-zero) $(cast hash-zero)`;
  const event = `--arg event $(cast keccak 'AppDeployedViaFactory(address,address)')`;
  return run(
    `${send} --rpc-url $RPC --ledger --json | jq -er ${event} '.logs[].topics | select(.[0] == $event)[1][-40:]'`,
  );
}

const allow = async (id: string, hash: string): Promise<void> => {
  await register(`--app-id ${id} --compose-hash ${hash} | sh -s -- --rpc-url $RPC --ledger`);
  await cloud.chain.finalize();
};

describe('the simulated cloud', () => {
  let workloadKey: unknown;
  beforeAll(async () => {
    cloud = await Cloud.start();
    ({ run } = await cloud.terminal());
  });
  afterAll(() => cloud.stop());

  it('has providers that want their keys, limit searches, and have one CA each', async () => {
    const ask = (options: string, method: string): string =>
      `curl -sS --fail-with-body ${options} --json '{"id":1,"method":"${method}","params":[{"fromBlock":"0x0"}]}'`;
    const b = (ca: string): string => `--capath /nowhere --cacert $${ca}_CA https://b.example.com/v3/$B_KEY`;
    expect(await refused(ask('https://b.example.com/v3/$A_KEY', 'eth_getLogs'))).toContain('401');
    expect(await run(ask(b('B'), 'eth_getLogs'))).toContain('-32005');
    expect(await run(ask(b('B'), 'anvil_mine'))).toContain('-32601');
    expect(await refused(ask(b('D'), 'eth_getLogs'))).toContain('certificate');
    await run('simulate change-ca b d');
    await run(ask(b('D'), 'eth_getLogs'));
    cloud.chain.changeCa('b', 'b');
    await run(ask(b('B'), 'eth_getLogs'));
  });

  it('deploys a KMS, whose ports are closed at first', async () => {
    contract = await cloud.chain.deployKms('epochs');
    const settings = { image_search_paths: ['~/images'], gcp: { project: 'ours' } };
    const services = { kms_urls: ['https://kms.example.com:12001'] };
    cloud.write('.config/dstack-cloud/config.json', JSON.stringify({ ...settings, services }));
    await run(`dstack-cloud pull dstack-cloud-0.6.0 && IMAGE=$(cat images/dstack-cloud-0.6.0/auth_hash.txt)
      skopeo copy --quiet oci-archive:$CLONE/build/dstack-kms-lean.tar docker://registry.example.com/dstack-kms:1`);
    await run(
      'dstack-cloud new kms --key-provider tpm --instance-name kms && cd kms && env | grep _KEY= >.user-config',
    );
    const digest = await run('skopeo inspect --format {{.Digest}} docker://registry.example.com/dstack-kms:1');
    cloud.write('kms/docker-compose.yaml', kmsFile(contract, await run('echo $PROJECT'), digest));
    expect(await refused('{ touch .env; dstack-cloud deploy; }')).toContain('KMS is not enabled');
    await run('rm .env && dstack-cloud deploy');
    expect(cloud.google.instance('kms').bootError).toBe('');
    expect(await refused('dstack-cloud deploy')).toContain('already exists');
    await run('dstack-cloud fw allow 8090 --source 192.0.2.0/24 && dstack-cloud fw allow 8090');
    expect(await refused('curl -sS --max-time 1 http://kms.example.com:8090/')).toContain('timed out');
    await run('dstack-cloud fw remove 8090 && dstack-cloud fw allow 8090 && dstack-cloud fw allow 12001');
  });

  it('registers it through the Safe and the timelock, and bootstraps it', async () => {
    expect(cloud.google.pcr0).toBe(GCP_FIRMWARE_PCR0);
    await cloud.chain.governance.takeOver(contract);
    await cloud.chain.finalize();
    await run(`curl -sS 'http://kms.example.com:8090/prpc/Info?json' >info.json &&
      dstack verify info.json --compose shared/app-compose.json --os-image $IMAGE --gcp-project $PROJECT \\
        --app-id $(sha256sum <shared/app-compose.json | head -c 40) --accept certificate-key --online --json | jq -e 'select(.accepted).claims.appInfo' >signed.json`);
    await govern(
      '--os-image $IMAGE --mr-aggregated $(jq -r .mrAggregated signed.json) --kms-device $(jq -r .deviceId signed.json)',
    );
    await run('dstack kms bootstrap kms.example.com:12001 --domain kms.example.com --json >~/roots.json');
    await govern('--roots ~/roots.json --evidence-url https://example.com/roots.json --gcp-project $PROJECT');
    await run('dstack kms finish kms.example.com:12001');
    await run('curl -fsk --retry 60 --retry-delay 1 --retry-all-errors https://kms.example.com:12001/ready');
    await cloud.stealKeys('kms', 'stolen');
    expect(await run('ls ~/stolen')).toContain('root-k256.key');
    expect(await cloud.logOf('kms')).toContain('insecure_allow_external_trust_anchors');
  });

  it('gives a workload its key once the chain allows that', async () => {
    const id = await newApplication();
    await run(`cd ~ && dstack-cloud new web --app-id ${id} --no-gw --instance-name web && cd web`);
    const web = { image: 'busybox', init: true, command: ['sh', '-c', 'echo "${WORD}"; exec sleep 3600'] };
    cloud.write('web/docker-compose.yaml', JSON.stringify({ services: { web } }));
    await cloud.chain.finalize();
    await run('dstack-cloud deploy');
    expect(await run('dstack-cloud logs')).toMatch(/compose hash/i);
    await allow(id, '$(sha256sum <shared/app-compose.json | head -c 64)');
    workloadKey = await cloud.keyOf('web');
    expect(workloadKey).toEqual(KEY);
  });

  it('runs an enclave, which gets its key through the relay alone', async () => {
    const id = await newApplication();
    const values: Readonly<Record<string, string>> = {
      'host of the KMS': 'kms.example.com',
      'root public key': await run('jq -r .ca_pubkey ~/roots.json'),
      'application id': id,
    };
    await run('cd ~ && cp -r $CLONE/deploy/nitro nitro');
    const template = readFileSync(new URL('../../deploy/nitro/agent.toml', import.meta.url), 'utf8');
    cloud.write(
      'nitro/agent.toml',
      template.replaceAll(/<(.+?)>/g, (all, name: string) => values[name] ?? all),
    );
    await run(
      'docker build --quiet --file nitro/Containerfile --build-context agent=$CLONE/build/image --tag app nitro',
    );
    await run('nitro-cli build-enclave --docker-uri app --output-file app.eif');
    const hash = await run('dstack get-keys --show-mrs app.eif | jq -r .os_image_hash');
    await govern(`--os-image ${hash}`);
    await allow(id, hash);
    await run('nitro-cli run-enclave --eif-path app.eif --cpu-count 2 --memory 1024');
    expect(await cloud.keyOf('app')).toEqual({ error: expect.stringContaining('proxy') });
    await run(`dstack relay --allow kms.example.com:12001 &>relay.log &
      until grep -qs . relay.log; do sleep 0.1; done`);
    const key = await cloud.keyOf('app');
    expect(key).toEqual(KEY);
    expect(key).not.toEqual(workloadKey);
    await run('nitro-cli terminate-enclave --all');
    expect(await run('nitro-cli describe-enclaves')).toBe('[]');
  });

  it('lets one server with a public certificate forge the chain for a KMS that pins no CA', async () => {
    await run("cd ~/web && dstack-cloud remove && echo 'WORD = a b' >.env");
    // The public key for the variables lags the chain.
    await expect
      .poll(() => run('dstack-cloud deploy 2>&1; true'), { timeout: 60_000, interval: 3000 })
      .toContain('Deployed');
    const forged = await cloud.chain.forge('d');
    expect(cloud.google.instance('web').bootError).toMatch(/compose hash/i);
    const [id, hash] = [
      await run('jq -r .app_id app.json'),
      await run('sha256sum <shared/app-compose.json | head -c 64'),
    ];
    await forged.sendAsOwner(`0x${id}`, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, `0x${hash}`);
    expect(await cloud.keyOf('web')).toEqual(workloadKey);
    expect(await cloud.logOf('web')).toBe('a b');
    await cloud.chain.endForgery();
    expect(await cloud.keyOf('web')).toEqual({ error: expect.stringMatching(/compose hash/i) });
  });

  it("keeps the KMS's disk on another host, and locks it under new firmware", async () => {
    const device = `curl -sS 'http://kms.example.com:8090/prpc/Info?json' >~/info.json &&
      { dstack verify ~/info.json --online --json || true; } | jq -er .claims.appInfo.deviceId`;
    const before = await run(device);
    expect(await cloud.google.moveToAnotherHost('kms')).toBe('');
    expect(await run(device)).not.toBe(before);
    expect(cloud.google.changeFirmware()).not.toBe(GCP_FIRMWARE_PCR0);
    expect(await cloud.google.restart('kms')).toContain('Failed to open encrypted data disk');
    await run('cd ~/kms && dstack-cloud deploy --delete');
    await run(`curl -fsS 'http://kms.example.com:12001/prpc/Onboard.GetAttestationInfo?json'`);
  });
});

// With DSTACK_CLOUD, `dstack-cloud` is upstream's own script here.
describe("the simulated cloud with upstream's tool", () => {
  const SLEEPER = JSON.stringify({ services: { web: { image: 'busybox', init: true, command: ['sleep', '3600'] } } });
  const INFO = `curl -sS --max-time 3 'http://kms-1.example.com:8090/prpc/Info?json'`;
  const ZONE = '--zone=us-central1-b';
  let image: string;
  beforeAll(async () => {
    cloud = await Cloud.start({ delaySeconds: 0 });
    ({ run } = await cloud.terminal());
    contract = await cloud.chain.deployKms('epochs');
  });
  afterAll(() => cloud.stop());

  const gcloud = async (words: string): Promise<unknown> =>
    JSON.parse(await run(`gcloud ${words} --project=ours --quiet --format=json`));
  const asOwner = async (entries: string): Promise<void> => {
    await register(`${entries} | sh -s -- --rpc-url $RPC --ledger`);
    await cloud.chain.finalize();
  };

  /** Writes a project that `dstack-cloud new` has not made. No serialiser would write its app-compose.json again. */
  function writeProject(name: string, id: string, gcp: object, compose: { key_provider: string }, file: string): void {
    const app = { name, os_image: 'dstack-0.6.9', platform: 'gcp', app_id: id, instance_id_seed: '5e'.repeat(20) };
    const gcp_config = { project: 'ours', zone: 'us-central1-b', instance_name: name, ...gcp };
    cloud.write(`${name}/app.json`, JSON.stringify({ ...app, ...compose, gcp_config, app_compose_file: 'own.json' }));
    const manifest = { manifest_version: 2, name, runner: 'docker-compose', docker_compose_file: file, ...compose };
    cloud.write(`${name}/own.json`, `${JSON.stringify({ ...manifest, public_tcbinfo: true }, null, '\t')}\r\n`);
  }

  it("lists what Phala's copy has made, and keeps its names", async () => {
    cloud.write('.config/dstack-cloud/config.json', JSON.stringify({ image_search_paths: ['~/images'] }));
    await run('dstack-cloud pull dstack-cloud-0.6.0 && dstack-cloud new old -p ours --kp tpm --instance-name old');
    cloud.write('old/docker-compose.yaml', SLEEPER);
    await run('dstack-cloud -C old deploy && dstack-cloud -C old fw allow 8090 --source 10.77.0.0/24');
    await cloud.useTool('upstream');
    await run('curl -sS --max-time 9 http://old.example.com:8090/');
    expect(await gcloud('compute firewall-rules list')).toContainEqual(
      expect.objectContaining({
        name: 'old-allow-tcp-8090',
        network: expect.stringMatching(/\/networks\/default$/),
        targetTags: ['fw-old'],
        allowed: [{ IPProtocol: 'tcp', ports: ['8090'] }],
      }),
    );
    expect(await gcloud('compute instances list')).toMatchObject([{ name: 'old', tags: { items: ['fw-old'] } }]);
    await run(`gcloud compute instances delete old --zone us-central1-a && gcloud compute images delete old-shared &&
      gcloud storage rm gs://ours-dstack/old-shared.tar.gz`);
  });

  it('deploys only with a bucket and a network', async () => {
    expect(await run("gcloud projects describe ours --format='value(projectNumber)'")).toBe(cloud.variables['PROJECT']);
    expect(await refused('gcloud compute networks list --project=theirs')).toContain('not found');
    expect(await refused('gcloud compute networks list --colour')).toContain('unrecognized');
    expect(await refused('gcloud compute nets list')).toContain('Invalid choice');
    image = await cloud.unpackImage('dstack-0.6.9');
    expect(await run('sha256sum <dstack-0.6.9/sha256sum.txt')).toContain(cloud.read('dstack-0.6.9/digest.txt').trim());
    const services = { kms_urls: ['https://kms-a.example.com:12001'] };
    cloud.write('private.json', JSON.stringify({ image_search_paths: ['~'], services }));
    const published = 'docker://registry.example.com/dstack-kms:1';
    await run(`skopeo copy --quiet oci-archive:$CLONE/build/dstack-kms-lean.tar ${published}`);
    const digest = await run(`skopeo inspect --format {{.Digest}} ${published}`);
    const file = kmsFile(contract, await run('echo $PROJECT'), digest);
    const gcp = { bucket: 'gs://ours-kms', network: 'dstack-kms', tags: ['dstack-kms'] };
    writeProject('kms-1', '1d'.repeat(20), gcp, { key_provider: 'tpm' }, file);
    await run('export DSTACK_CLOUD_CONFIG=private.json && env | grep _KEY= >kms-1/.user-config');

    expect(await refused('dstack-cloud -C kms-1 deploy')).toContain("bucket 'ours-kms' was not found");
    await gcloud('storage buckets create gs://ours-kms --location=us-central1 --public-access-prevention');
    expect(await refused('dstack-cloud -C kms-1 deploy')).toContain("network 'dstack-kms' was not found");
    await gcloud('compute networks create dstack-kms --subnet-mode=auto');
    expect(await refused('gcloud compute networks create dstack-kms')).toContain('already exists');
    await run('dstack-cloud -C kms-1 deploy && cmp kms-1/own.json kms-1/shared/app-compose.json');
    expect(cloud.google.instance('kms-1').bootError).toBe('');
    expect(await refused('dstack-cloud -C kms-1 deploy')).toContain('already exists');
    expect(await run('dstack-cloud -C kms-1 status')).toMatch(/Status: +RUNNING/);
    expect(await run('dstack-cloud -C kms-1 logs')).toContain('Started');
  });

  it('resolves a name once it is pointed, and opens ports by network and tag', async () => {
    expect(await refused(INFO)).toContain('Could not resolve');
    expect(await refused('curl -sS http://kms-a.example.com')).toContain('Could not resolve');
    await run('simulate point kms-1 kms-1 && simulate point kms-a kms-1');
    // The tool's own rules are in the network `default`.
    await run('dstack-cloud -C kms-1 fw allow 8090');
    expect(await refused(INFO)).toContain('timed out');
    await run('dstack-cloud -C kms-1 fw remove 8090');
    const create = 'compute firewall-rules create --network=dstack-kms';
    await gcloud(`${create} admin --allow=tcp:8001,tcp:8090 --source-ranges=192.0.2.0/24 --target-tags=dstack-kms`);
    await gcloud(`${create} open --allow=tcp:12001 --source-ranges=0.0.0.0/0 --target-tags=open`);
    expect(await refused(INFO)).toContain('timed out');
    await gcloud(`compute firewall-rules update admin --source-ranges=192.0.2.0/24,${cloud.laptop.address}/32`);
    await run(`${INFO} >info.json`);
    const onboarding = "curl -fsS --max-time 3 'http://kms-1.example.com:12001/prpc/Onboard.GetAttestationInfo?json'";
    expect(await refused(onboarding)).toContain('timed out');
    await gcloud(`compute instances add-tags kms-1 ${ZONE} --tags=open`);
    await run(onboarding);
    await gcloud(`compute instances remove-tags kms-1 ${ZONE} --tags=open`);
    expect(await refused(onboarding)).toContain('timed out');
    await gcloud(`compute instances add-tags kms-1 ${ZONE} --tags=open`);
  });

  it("has an image that the verifier and the KMS accept, also on a stranger's host", async () => {
    await run(`dstack verify info.json --compose kms-1/own.json --os-image ${image} --gcp-project $PROJECT \\
      --app-id ${'1d'.repeat(20)} --accept certificate-key --online --json >verdict.json || { cat verdict.json; false; }`);
    await run("jq -e 'select(.accepted).claims.appInfo' verdict.json >signed.json");
    await asOwner(
      `--os-image ${image} --mr-aggregated $(jq -r .mrAggregated signed.json) --kms-device $(jq -r .deviceId signed.json)`,
    );
    await run('dstack kms bootstrap kms-1.example.com:12001 --domain kms-a.example.com --json >roots.json');
    await asOwner('--roots roots.json --evidence-url https://example.com/roots.json --gcp-project $PROJECT');
    await run('dstack kms finish kms-1.example.com:12001');
    await run('curl -fsk --retry 60 --retry-delay 1 --retry-all-errors https://kms-a.example.com:12001/ready');
    const id = await newApplication();
    writeProject('web', id, {}, { key_provider: 'kms' }, SLEEPER);
    await allow(id, '$(sha256sum <web/own.json | head -c 64)');
    await run('dstack-cloud -C web deploy');
    expect(cloud.google.instance('web').bootError).toBe('');
    const key = await cloud.google.instance('web').getKey('my-api-key');
    expect(await cloud.bootOnStrangersHost('web')).toEqual({ key });
  });

  it('shows the address of a stopped instance only if it is static, and keeps that one', async () => {
    const { address } = cloud.google.instance('kms-1').guest;
    const reserve = `compute addresses create kms-1 --addresses=${address} --region=`;
    expect(await refused(`gcloud ${reserve}europe-west4`)).toContain('No instance');
    await gcloud(`${reserve}us-central1`);
    await run(`dstack-cloud -C web stop && gcloud compute instances stop kms-1 ${ZONE}`);
    const addresses = "jq -c 'map(.networkInterfaces[0].accessConfigs[0].natIP)'";
    expect(await run(`gcloud compute instances list --format=json | ${addresses}`)).toBe(`["${address}",null]`);
    expect(await refused('gcloud compute addresses delete kms-1 --region=us-central1')).toContain('in use');
    await run('dstack-cloud -C kms-1 remove');
    expect(await gcloud('compute addresses list')).toMatchObject([{ name: 'kms-1', address, status: 'RESERVED' }]);
    await gcloud('compute addresses delete kms-1 --region=us-central1');
  });

  it('passes the delay that the timelock has by then', async () => {
    const { governance } = cloud.chain;
    const raise = await governance.schedule(governance.timelock, 'updateDelay(uint256)', 3600n);
    await raise();
    const lower = await governance.schedule(governance.timelock, 'updateDelay(uint256)', 60n);
    await expect(lower()).rejects.toThrow('revert');
    await cloud.chain.passDelay();
    await lower();
  });

  it('leads each provider to a root of another organisation, which Node trusts', async () => {
    cloud.write(
      'roots.mjs',
      `import { X509Certificate } from 'node:crypto';
      import { connect, getCACertificates } from 'node:tls';
      const trusted = (kind) => getCACertificates(kind).map((pem) => new X509Certificate(pem).fingerprint256);
      for (const name of 'abc')
        await new Promise((done) => connect(443, name + '.example.com', function () {
          const { subject, fingerprint256 } = this.getPeerCertificate(true).issuerCertificate.issuerCertificate;
          console.log(subject.O, ['default', 'system'].every((kind) => trusted(kind).includes(fingerprint256)));
          done(this.destroy());
        }));`,
    );
    expect(await run('node roots.mjs')).toBe([...'ABC'].map((letter) => `Public CA ${letter} true`).join('\n'));
  });
});
