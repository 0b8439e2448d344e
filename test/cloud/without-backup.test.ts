// A KMS on GCP with the Compose file and the guide of dstack-node 0.6.0, and with Phala's auth service. Its program is that
// of dstack-node 0.7.0, the last release that takes this file.
import { execSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { A_KEY, OPERATIONS, Operator, RECOVERY, RELEASED, SET_UP } from '../support/cloud-guide/operator.js';
import { clonePhalasGuide } from '../support/gcp-guide/auth-service.js';
import { BY_WALLET, deployWorkload } from '../support/gcp-guide/workload.js';
import { TRUSTED_CAS } from '../support/machine/cloud/trust.js';
import { LOCAL_KEY_PROVIDER } from '../support/machine/guest/launch.js';
import { CHECKOUT } from '../support/machine/laptop.js';
import { OS_IMAGES } from '../support/machine/os-images.js';
import { VENDOR_FOLDER, VENDOR_SETTINGS } from '../support/machine/vendors.js';
import { Vmm, VMM_TOKEN } from '../support/machine/vmm.js';

const GCP = 'docs/guides/gcp.md';
const OLD_FILES = 'build/releases/files-0.6.0';
const RELEASED_GUIDE = `${OLD_FILES}/docs/guides/gcp.md`;
const NEW_FIRMWARE = { error: expect.stringContaining('PCR 0 is of firmware that is not known') };

beforeAll(() => {
  const commit = readFileSync('test/vectors/releases/0.6.0/commit.txt', 'utf8').trim();
  mkdirSync(OLD_FILES, { recursive: true });
  execSync(`git archive ${commit} deploy docs/guides/gcp.md | tar -x -C ${OLD_FILES}`);
});

/** The machine `old`, under the name `kms`, with a workload. A wallet owns the contract. @returns the workload's key */
async function deployAsReleased(operator: Operator): Promise<unknown> {
  const { cloud, run } = operator;
  await operator.prepare('old');
  await clonePhalasGuide(operator);
  await run(`skopeo copy --quiet oci-archive:${CHECKOUT}/${RELEASED}/build/dstack-kms-lean.tar docker://registry.example.com/dstack-kms:0.7.0
    CLONE=${CHECKOUT}/${OLD_FILES} DIGEST=$(skopeo inspect --format {{.Digest}} docker://registry.example.com/dstack-kms:0.7.0)
    cd && dstack-cloud new kms-prod --instance-name old --key-provider tpm && cd kms-prod && cp $GUIDE/prelaunch.sh .`);
  await operator.follow(RELEASED_GUIDE, 'The Compose file', 'Register the KMS');
  await run('dstack-cloud deploy && dstack-cloud fw allow 12001 && dstack-cloud fw allow 8090');
  expect(cloud.google.instance('old').bootError).toBe('');
  cloud.google.point('kms', 'old');
  // That guide expects an id which its OS image does not measure.
  await operator.follow(RELEASED_GUIDE, 'Register the KMS', 'Bootstrap it', {
    '--app-id "$(jq -r .app_id app.json)"': '',
  });
  await run(
    `dstack chain register -c ~/cloud/kms.toml --os-image $IMAGE --mr-aggregated $MR --kms-device $DEVICE ${BY_WALLET}`,
  );
  // Today's command words its verdict otherwise than that guide shows.
  await operator.follow(RELEASED_GUIDE, 'Bootstrap it', 'Run a workload', {
    'challenge not checked, only': 'challenge not checked, connection not checked, only',
  });
  await run('cd ~/cloud');
  await deployWorkload(operator, 'kms', '~/kms-prod/bootstrap.json');
  const key = { key: await cloud.google.instance('web').getKey('my-api-key') };
  expect(key).toEqual(A_KEY);
  return key;
}

const checkBackup = (operator: Operator): Promise<string> =>
  operator.run(
    operator.commands(SET_UP, '6. Create the root keys, and back them up', '7. Add the second KMS').at(-1) ?? 'false',
  );

describe('a KMS without a backup, before Google changes its firmware', () => {
  let operator: Operator;
  let key: unknown;
  beforeAll(async () => void (operator = await Operator.start()));
  afterAll(() => operator.cloud.stop());

  it('gives a workload its key', async () => {
    key = await deployAsReleased(operator);
  });

  it('hands its root to a KMS with a backup, which serves under the old name', async () => {
    const { cloud } = operator;
    await operator.follow(SET_UP, '4. Give the contract to the signers', '5. Deploy the first KMS');
    await operator.follow(OPERATIONS, 'Prepare its successors', 'Retire the old KMS');
    expect(await checkBackup(operator)).toContain('The backup is intact');

    const [save = '', remove = '', revoke = ''] = operator.commands(OPERATIONS, 'Retire the old KMS');
    await operator.run(save);
    cloud.google.point('kms', 'kms-1');
    await operator.run(remove);
    await operator.rounds.take(revoke);
    expect(cloud.google.describe('old')).toBeNull();
    expect(
      await operator.run(`cast call $CONTRACT 'kmsAllowedAggregatedMrs(bytes32)(bool)' 0x$MR --rpc-url $RPC`),
    ).toBe('false');
    expect(await cloud.keyOf('web')).toEqual(key);
  });

  it('after the change, a restored KMS gives the same key under the old name', async () => {
    const { cloud, run } = operator;
    await run(`PCR0=${cloud.google.changeFirmware()}`);
    expect(await cloud.keyOf('web')).toEqual(NEW_FIRMWARE);
    expect(await cloud.google.restart('kms-1')).toContain('Failed to open encrypted data disk');
    await cloud.google.delete('kms-1');
    await operator.setReplicas('kms-3', 'kms-4');
    await operator.follow(RECOVERY, 'Google has changed its firmware', 'A pending root is lost', {
      'backup.json': 'backup-0.json',
    });
    cloud.google.point('kms', 'kms-4');
    expect(await cloud.keyOf('web')).toEqual(key);
  });
});

describe('a KMS without a backup that still runs after the change', () => {
  const vmm = new Vmm();
  let operator: Operator;
  let key: unknown;
  beforeAll(async () => {
    operator = await Operator.start();
    await vmm.start();
  });
  afterAll(async () => {
    await vmm.stop();
    await operator.cloud.stop();
  });

  /** A dstack host adds no files to its guests, so the simulated vendors go into a layer of the KMS's image. */
  async function useImageForHosts(): Promise<void> {
    const { cloud, run } = operator;
    cloud.write('layer/kms.json', JSON.stringify({ core: { attestation: VENDOR_SETTINGS } }));
    const image = 'registry.example.com/dstack-kms:for-hosts';
    await run(`cp -r ${VENDOR_FOLDER} ~/layer/vendors &&
      printf '%s\\n' "FROM $KMS_IMAGE" 'COPY vendors ${VENDOR_FOLDER}' 'COPY kms.json /etc/kms/' 'ENV NODE_EXTRA_CA_CERTS=${TRUSTED_CAS}' >~/layer/Dockerfile &&
      docker pull --quiet $KMS_IMAGE && docker build --quiet --tag ${image} ~/layer && docker push --quiet ${image} &&
      KMS_IMAGE=registry.example.com/dstack-kms@$(skopeo inspect --format {{.Digest}} docker://${image})`);
  }

  it('refuses its workload', async () => {
    const { cloud, run } = operator;
    key = await deployAsReleased(operator);
    await run(`PCR0=${cloud.google.changeFirmware()}`);
    expect(await cloud.keyOf('web')).toEqual(NEW_FIRMWARE);
  });

  it('hands its root to a KMS on a dstack host, which makes a backup and gives the same key', async () => {
    const { cloud, run } = operator;
    await operator.follow(OPERATIONS, 'Prepare its successors', 'Add a KMS with a backup');
    await operator.follow(RECOVERY, 'Google has changed its firmware', 'Restore the backup');
    await operator.setReplicas('kms-1', 'kms-2', 'rescue');
    await useImageForHosts();
    const { hash, files } = OS_IMAGES['dstack-0.6.4'];
    for (const [name, content] of Object.entries({ ...files, 'digest.txt': `${hash}\n` }))
      cloud.write(`dstack-0.6.4/${name}`, content);
    await run(`DSTACK_VMM_URL=${vmm.url} DSTACK_VMM_TOKEN=${VMM_TOKEN}`);
    await operator.follow(GCP, 'Deploy it on the host', 'Take the keys', {
      '<MRENCLAVE of the key provider>': LOCAL_KEY_PROVIDER,
      '--safe changes/rescue.json': BY_WALLET,
    });
    await vmm.settle();
    await operator.follow(GCP, 'Take the keys', 'Leave the host');
    expect(await checkBackup(operator)).toContain('The backup is intact');

    expect(await cloud.google.restart('old')).toContain('Failed to open encrypted data disk');
    await cloud.google.delete('old');
    writeFileSync('/run/site/names/kms', `${vmm.guest('rescue').address} kms.example.com\n`);
    expect(await cloud.keyOf('web')).toEqual(key);
  });

  it('that backup brings the root back to GCP', async () => {
    const { cloud } = operator;
    await operator.setReplicas('kms-3', 'kms-4');
    await operator.follow(RECOVERY, 'Restore the backup', 'A pending root is lost', {
      'backup.json': 'backup-0.json',
      '--safe "changes/$NEW.json"': BY_WALLET,
    });
    cloud.google.point('kms', 'kms-3');
    await vmm.remove('rescue');
    await operator.follow(GCP, 'Leave the host', 'Another policy', { '--safe changes/revoke-rescue.json': BY_WALLET });
    expect(await cloud.keyOf('web')).toEqual(key);
  });
});
