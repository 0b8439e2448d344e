// Real guests boot under our KMS, from the files of `dstack init` and `dstack env seal`.
import { describe, expect, it } from 'vitest';
import { DSTACK } from '../../support/kms-process.ts';
import { issuedUnder } from '../../support/upstream/certificates.ts';
import { SHAPE } from '../../support/upstream/machine.ts';
import { startVerifier } from '../../support/upstream/neighbours.ts';
import { OS_IMAGE } from '../../support/upstream/os-image.ts';
import { program, writeFiles } from '../../support/upstream/programs.ts';
import { APP_ID, SECRETS, Site } from '../../support/upstream/site.ts';

const KEY_REQUESTS = [
  ['/GetKey', { path: 'database', purpose: 'encryption' }],
  ['/v1/GetKey', { domain: 'database', algorithm: 'ed25519' }],
] as const;

describe.for(['tdx', 'sev-snp'] as const)('on %s', (platform) => {
  it.for([false, true])('with secure_time %s, a guest boots with and without a pinned app epoch', async (isSecure) => {
    const site = await Site.start();
    const deployment = await site.allow(platform, { more: { secure_time: isSecure } });
    const theirs = await startVerifier(site, [program('dstack-verifier')]);
    const ours = await startVerifier(site, [...DSTACK, 'verifier']);
    const machine = await site.deploy(platform, deployment);
    site.setAppEpoch(1);
    const sealedEarlier = await site.seal();
    site.setAppEpoch(2);
    const boots = [
      { pin: 1, epoch: 1, sealed_env: sealedEarlier },
      { pin: undefined, epoch: 2, sealed_env: await site.seal() },
    ];

    const issuers = new Set<string>();
    for (const { epoch, ...options } of boots) {
      const guest = await machine.boot({ ...options, disk: 'fresh' });
      expect(guest.launch.hasSecureTsc).toBe(isSecure && platform === 'sev-snp');
      expect(guest.epochs).toEqual([0, epoch]);
      expect(guest.secrets).toEqual(SECRETS);

      for (const agent of ['upstream', 'ours'] as const) {
        const answer = await guest.call(agent, '/GetTlsKey', { subject: 'web', usage_server_auth: true });
        const { appEpoch, issuerKey } = issuedUnder(answer['certificate_chain']);
        expect(appEpoch, `the certificate from the agent (${agent})`).toBe(epoch);
        issuers.add(issuerKey);
      }
      for (const [target, request] of KEY_REQUESTS)
        expect(await guest.call('ours', target, request)).toMatchObject(await guest.call('upstream', target, request));

      const evidence = await guest.evidence();
      const verdict = await theirs(evidence);
      expect(verdict).toMatchObject({ is_valid: true, details: { app_epoch: epoch, app_info: { app_id: APP_ID } } });
      expect(await ours(evidence)).toMatchObject(verdict);
    }
    expect(issuers.size, 'each app epoch has one CA').toBe(boots.length);
  });

  it('`dstack image measure` prints the starting and running values of a boot', async () => {
    const site = await Site.start();
    const machine = await site.deploy(platform, await site.allow(platform, { more: { no_instance_id: true } }));
    site.setAppEpoch(1);
    writeFiles(`${site.directory}/image`, OS_IMAGE);
    const shape = ['--cpus', `${SHAPE.vcpu}`, '--memory', `${SHAPE.memory}M`, '--qemu', SHAPE.qemu];
    const application = ['--compose', 'app-compose.json', '--app-id', APP_ID, '--platform', platform, '--json'];
    if (platform === 'tdx') application.push('--config-id-version', '3');
    const verify = await startVerifier(site, [program('dstack-verifier')]);

    for (const pin of [undefined, 0]) {
      const guest = await machine.boot({ pin, disk: 'fresh' });
      const epoch = pin === undefined ? ['--app-epoch', '1'] : ['--app-epoch', `${pin}`, '--pin-app-epoch'];
      const printed = await site.dstack('image', 'measure', 'image', ...shape, ...application, ...epoch);
      const { tdx, sev_snp } = JSON.parse(printed);
      const { starting, running } = platform === 'tdx' ? tdx : { starting: sev_snp, running: sev_snp };
      // The boot flow prints its measurements just before it asks for keys.
      expect(guest.log).toContain(`"mr_aggregated": "${starting.mr_aggregated}"`);
      expect(await verify(await guest.evidence())).toMatchObject({ details: { app_info: running } });
    }
  });
});
