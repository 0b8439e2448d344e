import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { replayPcr } from '../../src/attestation/tpm/pcrs.js';
import { hex, readHex } from '../../src/lib/encoding/hex.js';
import { A_KEY, Operator, SET_UP } from '../support/cloud-guide/operator.js';
import { clonePhalasGuide } from '../support/gcp-guide/auth-service.js';
import { BY_WALLET, deployWorkload } from '../support/gcp-guide/workload.js';
import { launchMeasurements } from '../support/development-kms.js';
import { kernelImageOf } from '../support/machine/guest/launch.js';
import { OS_IMAGES } from '../support/machine/os-images.js';
import { gcpBoot, measured } from '../support/native/fuse/firmware-log.js';

const GCP = 'docs/guides/gcp.md';
const WITHOUT_CONFIG = '--rpc-url "$RPC" --contract "$CONTRACT" --chain-id "$CHAIN_ID"';

/** The image of the simulated cloud has no disk to measure. */
function simulatedList(): object {
  const { hash, release } = OS_IMAGES['dstack-cloud-0.6.0'];
  const events = gcpBoot(0, kernelImageOf(release)).filter(({ pcr }) => pcr === 2);
  const pcr2 = hex(replayPcr(events.map((event) => ({ pcrIndex: 2, digest: measured(event) }))));
  const { rtmr1, rtmr2 } = launchMeasurements(readHex(hash));
  return { [hash]: [{ pcr2, rtmr1, rtmr2 }] };
}

describe('a KMS on GCP under another policy', () => {
  let operator: Operator;
  let key: unknown;
  beforeAll(async () => void (operator = await Operator.start()));
  afterAll(() => operator.cloud.stop());

  it("Phala's auth service: the KMS makes a backup, and the contract decides who gets keys", async () => {
    const { cloud, run } = operator;
    await operator.prepare('old');
    await clonePhalasGuide(operator);
    await run('cp $GUIDE/prelaunch.sh .');
    await operator.follow(GCP, "Phala's auth service");
    await operator.follow(SET_UP, '5. Deploy the first KMS', '7. Add the second KMS', {
      '-c kms.toml': WITHOUT_CONFIG,
      '--safe changes/kms-1.json': BY_WALLET,
    });
    cloud.google.point('kms-a', 'kms-1');
    await deployWorkload(operator, 'kms-a', 'root-0.json');
    key = { key: await cloud.google.instance('web').getKey('my-api-key') };
    expect(key).toEqual(A_KEY);

    const version = '--app-id $(jq -r .app_id web/app.json) --compose-hash $(compose_hash web/shared/app-compose.json)';
    await run(`dstack chain revoke ${WITHOUT_CONFIG} ${version} ${BY_WALLET}`);
    expect(await cloud.keyOf('web')).toEqual({ error: expect.stringMatching(/compose hash/i) });
  });

  it('a policy service, and listed registers: a KMS joins, gives the same key, and goes on after a move', async () => {
    const { cloud, run } = operator;
    await run(`cp $CLONE/deploy/gcp/{prelaunch.sh,docker-compose.yaml} . &&
      mkdir ~/policy-ca && (cd ~/policy-ca && dstack policy setup laptop.example.com) && cp ~/policy-ca/pins.pem .`);
    await run(`echo '{}' >~/policy.json; tls=~/policy-ca/policy-server/service
      dstack policy serve --policy ~/policy.json --listen 0.0.0.0:8443 --cert $tls/cert.pem --key $tls/key.pem &>policy.log &`);
    await operator.follow(GCP, 'A policy service', 'Allow machines in its policy', {
      'policy.example': 'laptop.example',
    });
    cloud.write('cloud/images.json', JSON.stringify(simulatedList()));
    await operator.follow(GCP, 'Give a KMS the list', 'If the registers have changed');
    await run('describe_kms kms-2 us-central1-b && deploy_kms kms-2 && verify_kms kms-2');
    for (const name of ['kms-1', 'kms-2'])
      await operator.follow(GCP, 'Allow machines in its policy', "Phala's auth service", { 'kms-1': name });
    await run(`dstack chain register ${WITHOUT_CONFIG} $(entries kms-2) ${BY_WALLET}`);
    await run('join_kms kms-2 kms-1 && serve_kms kms-2 root-0.json');
    await cloud.google.delete('kms-1');

    expect(await cloud.google.moveToAnotherHost('kms-2')).toBe('');
    cloud.google.point('kms-a', 'kms-2');
    await operator.untilReady('kms-2');
    expect(await cloud.keyOf('web')).toEqual(key);
    const projects = await run(`jq -c '[.kms, .apps[] | .gcpProjects]' ~/policy.json`);
    expect(JSON.parse(projects)).toEqual([[cloud.variables['PROJECT']], [cloud.variables['PROJECT']]]);
  });
});
