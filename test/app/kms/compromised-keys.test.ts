// spec/key-release.md section 7.3, with a running KMS and agent. The host picks the epochs that a boot asks for.
import { X509Certificate } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { measuredAppEpoch } from '../../../src/attestation/evidence/app-epoch.ts';
import { fetchSealingKey } from '../../../src/client/sealing-key.ts';
import { seal } from '../../../src/lib/crypto/sealed-env/cipher.ts';
import { encodeEnvelope } from '../../../src/lib/crypto/sealed-env/envelope.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { PLATFORMS } from '../../support/any-platform.ts';
import { NOW } from '../../support/development-kms.ts';
import { verified } from '../../support/kms/callers.ts';
import { RunningApplication } from '../../support/kms/running-application.ts';

const LEAKED = expect.stringMatching(/(has|have) leaked/);
const NO_KEYS = { GetKey: LEAKED, GetAppKey: LEAKED };

/** Records the compromise, and returns the pin of the repaired version and the epochs of its keys. */
const COMPROMISES = {
  async 'the application'(running: RunningApplication) {
    // An enclave's version is its image, which the audit log would block.
    await running.forgetReleases();
    running.edit({ currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes: [] } });
    return { root: await running.kms.newest(), epochs: { root_epoch: 0, app_epoch: 1 } };
  },
  async 'the root'({ kms }: RunningApplication) {
    await kms.newest('CreateRootEpoch', { leaked: true });
    return { root: await kms.rotate(), epochs: { root_epoch: 1, app_epoch: 0 } };
  },
};

/** Why the agent gets no keys at its start. */
const failureAtStart = (running: RunningApplication): Promise<string> =>
  new Promise((resolve) => void running.startAgent({}, resolve).then(() => resolve('it has booted'), resolve));

describe.each(PLATFORMS)('on %s', (platform) => {
  it.each(['the application', 'the root'] as const)(
    'after a compromise of %s, only the running repaired version gets the old keys',
    async (what) => {
      const running = await RunningApplication.start(platform);
      const { key } = await running.ask('GetKey', { path: 'a' });
      const [oldRoot, oldProofKey] = [await running.kms.newest(), await running.proofKey()];
      const request = { appId: running.app.appId, legacy: false, now: NOW };
      const recipient = await fetchSealingKey(running.kms.url, Buffer.from(oldRoot.ca_pubkey, 'hex'), request);
      const oldVariables = encodeEnvelope(await seal(Buffer.from('{"env":[]}'), recipient));
      const { root, epochs: safe } = await COMPROMISES[what](running);
      const epochs = { root_epoch: 0, app_epoch: 0 };

      await running.upgrade(root.ca_pubkey);
      for (const insecureKeysWithoutProof of [true, false]) {
        running.edit({ insecureKeysWithoutProof });
        for (const proofKey of [null, oldProofKey])
          expect(await running.released({ evidence: running.machine, epochs, proofKey })).toMatchObject(NO_KEYS);
      }

      await running.startAgent({ write_keys_file: true });
      const current = await running.ask('GetKey', { path: 'a' });
      expect(current).toMatchObject(safe);
      expect(current['key']).not.toBe(key);
      expect(await running.ask('GetKey', { path: 'a', ...epochs })).toMatchObject({ key });
      expect(await running.ask('OpenSealedEnv', { sealed_env: hex(oldVariables) })).toMatchObject({ error: LEAKED });
      // In an OS image and in a container, the agent reads the keys that a boot flow has left.
      await running.startAgent({ source: 'file' });
      expect(await running.ask('GetKey', { path: 'a', ...epochs })).toMatchObject({ key });
      // Upstream's boot flow asks like this for the keys of old sealed variables.
      running.edit({ insecureKeysWithoutProof: true });
      expect(await running.released({ epochs, isBound: true })).toMatchObject(NO_KEYS);
    },
  );
});

it('a repaired version ignores the keys file that the agent of the compromised one wrote', async () => {
  const running = await RunningApplication.start('tdx');
  await running.startAgent({ write_keys_file: true });
  const { key } = await running.ask('GetKey', { path: 'a' });
  const { root } = await COMPROMISES['the application'](running);
  await running.upgrade(root.ca_pubkey);
  await running.startAgent({ write_keys_file: true });
  const current = await running.ask('GetKey', { path: 'a' });
  expect(current).toMatchObject({ app_epoch: 1 });
  expect(current['key']).not.toBe(key);
});

it('an agent with the pin of a compromised root does not boot, even if its application stays on that root', async () => {
  const running = await RunningApplication.start('nitro-enclave');
  running.edit({ rootEpoch: 0 });
  await COMPROMISES['the root'](running);
  running.reboot();
  expect(await failureAtStart(running)).toEqual(LEAKED);
});

it("the agent boots under the host's pin, until that epoch is compromised", async () => {
  const running = await RunningApplication.start('sev-snp');
  const { key } = await running.ask('GetKey', { path: 'a' });
  running.edit({ currentAppEpoch: 1 });
  running.reboot({ appEpoch: 0 });
  await running.startAgent();
  expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key });

  await COMPROMISES['the application'](running);
  expect(await running.ask('GetTlsKey')).toMatchObject({ error: LEAKED });
  running.reboot({ appEpoch: 0 });
  expect(await failureAtStart(running)).toEqual(LEAKED);
});

it.each(['tdx', 'gcp-tdx', 'nitro-tpm'] as const)(
  'on %s, a machine that booted just before the record gets nothing more, also without the proof rule',
  async (platform) => {
    const running = await RunningApplication.start(platform, { insecure_keys_without_proof: true });
    expect(measuredAppEpoch(await verified(running.machine))).toBe(0);
    await COMPROMISES['the application'](running);
    for (const epochs of [{}, { app_epoch: 0 }])
      expect(await running.released({ epochs, isBound: true })).toEqual({
        ...NO_KEYS,
        IssueSvid: LEAKED,
        IssueJwtSvid: LEAKED,
      });
    expect(await running.ask('GetTlsKey')).toMatchObject({ error: LEAKED });
  },
);

it.each([
  ['tdx', 0],
  ['nitro-enclave', 1],
] as const)('after a planned rotation, a running %s gets certificates of app epoch %i', async (platform, epoch) => {
  const running = await RunningApplication.start(platform);
  const certified = async () => {
    const [leaf, ca] = ((await running.ask('GetTlsKey'))['certificate_chain'] as string[]).map(
      (pem) => new X509Certificate(pem),
    );
    const [, appEpoch = ''] = /2b0601040183e73d010a04060404(.{8})/.exec(leaf?.raw.toString('hex') ?? '') ?? [];
    return { appEpoch: Number.parseInt(appEpoch, 16), ca: ca?.publicKey.export({ type: 'spki', format: 'pem' }) };
  };
  const byEpoch = [await certified()];
  running.edit({ currentAppEpoch: 1 });
  const whileRunning = await certified();
  running.reboot();
  await running.startAgent();
  byEpoch.push(await certified());
  expect(byEpoch.map(({ appEpoch }) => appEpoch)).toEqual([0, 1]);
  expect(byEpoch[0]?.ca).not.toBe(byEpoch[1]?.ca);
  expect(whileRunning).toEqual(byEpoch[epoch]);
});
