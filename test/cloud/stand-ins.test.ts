import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { GCP_FIRMWARE_PCR0 } from '../../src/attestation/appraisal/known-images.js';
import type { Hex } from '../../src/kms/policy/chain/abi.js';
import { Cloud } from '../support/machine/cloud/cloud.js';
import type { Terminal } from '../support/machine/terminal.js';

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

describe('the simulated cloud', () => {
  let cloud: Cloud;
  let run: Terminal['run'];
  let contract: Hex;
  let workloadKey: unknown;
  beforeAll(async () => {
    cloud = await Cloud.start();
    ({ run } = await cloud.terminal());
  });
  afterAll(() => cloud.stop());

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
