// spec/key-release.md section 5.4, judged by what a running KMS releases.
import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { attestationOf } from '../../../src/attester/device-source.ts';
import { makeClientCertificate } from '../../../src/client/temp-ca-certificate.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { clock, NOW } from '../../support/development-kms.ts';
import { RunningApplication } from '../../support/kms/running-application.ts';

const keys = (outcome: unknown) => ({ GetKey: outcome, GetAppKey: outcome });
const all = (outcome: unknown) => ({ ...keys(outcome), IssueSvid: outcome, IssueJwtSvid: outcome });
const saying = (text: string) => expect.stringContaining(text);
const NO_PROOF = saying('needs a proof');
const WRONG_PROOF = saying('is not one for this evidence');
const LEAKED = saying('have leaked');
const CLIENT = { usage_client_auth: true };

describe.each(['tdx', 'gcp-tdx', 'nitro-tpm', 'nitro-enclave'] as const)('on %s', (platform) => {
  it("a visitor's bytes get nothing, bound or not, for any epoch, and the proof key gets everything", async () => {
    const running = await RunningApplication.start(platform);
    const proofKey = await running.proofKey();
    await running.kms.rotate();
    running.edit({ currentAppEpoch: 1 });
    for (const isBound of [false, true])
      for (const epochs of [{}, { root_epoch: 0, app_epoch: 0 }, { root_epoch: 1, app_epoch: 0 }]) {
        expect(await running.released({ isBound, epochs })).toEqual(all(NO_PROOF));
        expect(await running.released({ isBound, epochs, proofKey })).toEqual(all('released'));
      }
    for (const wrong of [{ key: randomBytes(32) }, { appEpoch: 1 }, { rootEpoch: 1 }])
      expect(await running.released({ proofKey: { ...proofKey, ...wrong } })).toEqual(all(WRONG_PROOF));
    expect(await running.released({ proofKey: { ...proofKey, rootEpoch: 2 } })).toEqual(all(saying('this KMS lacks')));
  });

  it('only the certificate of a client gets keys', async () => {
    const running = await RunningApplication.start(platform);
    const withCertificate = async (wanted: object) => running.released({ identity: await running.certificate(wanted) });
    expect(await withCertificate(CLIENT)).toEqual(keys('released'));
    for (const wanted of [{ usage_server_auth: true }, { usage_server_auth: true, ...CLIENT }, {}])
      expect(await withCertificate(wanted)).toEqual(keys(NO_PROOF));
  });

  it('the agent gets tokens and earlier keys, also after its restart and after a rotation', async () => {
    const running = await RunningApplication.start(platform);
    const { key } = await running.ask('GetKey', { path: 'a' });
    await running.startAgent();
    expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key });
    await running.kms.rotate();
    running.edit({ currentAppEpoch: 1 });
    expect(await running.ask('GetToken', { audience: 'vault' })).toHaveProperty('token');
    const { key: next } = await running.ask('GetKey', { path: 'a', app_epoch: 1 });
    await running.startAgent();
    // The boot has measured its app epoch. An enclave keeps no events, so each start of its agent is a boot.
    expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({
      key: platform === 'nitro-enclave' ? next : key,
    });
    running.reboot();
    await running.startAgent();
    expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key: next, app_epoch: 1 });
    expect(await running.ask('GetKey', { path: 'a', app_epoch: 0 })).toMatchObject({ key });
    expect(await running.released()).toEqual(all(NO_PROOF));
  });
});

it('binding that the KMS requires does not help a visitor', async () => {
  const running = await RunningApplication.start('tdx', { require_session_binding: true });
  expect(await running.released({ isBound: true })).toEqual(all(NO_PROOF));
  expect(await running.released({ isBound: true, proofKey: await running.proofKey() })).toEqual(all('released'));
});

it("an enclave's bare document needs a proof, with the visitor's nonce, an empty one or none", async () => {
  const running = await RunningApplication.start('nitro-enclave');
  const { stack } = await running.machine.attest(new Uint8Array(64));
  for (const more of [{}, { nonce: '' }, { nonce: '00' }, { public_key: '01' }]) {
    const attest = async (bytes: Uint8Array): Promise<Attestation> => {
      const { document } = await running.ask('GetAttestation', { user_data: hex(bytes), ...more });
      const nsmQuote = Buffer.from(String(document), 'hex');
      return attestationOf({ kind: 'nitro-enclave', nsmQuote }, bytes, stack.runtimeEvents, stack.config);
    };
    expect(await running.released({ evidence: { attest } })).toEqual(all(NO_PROOF));
  }
  // As from upstream's tool, which asks the device itself.
  expect(await running.released({ evidence: running.machine })).toEqual(all('released'));
});

it('a certificate from the boot needs a proof once its session is bound with ordered evidence', async () => {
  const running = await RunningApplication.start('nitro-enclave');
  const identity = await makeClientCertificate(null, { evidence: running.machine, clock, random: randomBytes });
  expect(await running.released({ identity })).toEqual(keys('released'));
  expect(await running.released({ identity, isBound: true })).toEqual(keys(NO_PROOF));
});

it('a visitor cannot leave the end of the boot out of the log', async () => {
  const running = await RunningApplication.start('nitro-tpm');
  const attest = async (bytes: Uint8Array): Promise<Attestation> => {
    const genuine = await running.oracle.attest(bytes);
    const runtimeEvents = genuine.stack.runtimeEvents.filter(({ event }) => event !== 'system-ready');
    return { ...genuine, stack: { ...genuine.stack, runtimeEvents } };
  };
  const identity = await makeClientCertificate(null, { evidence: { attest }, clock, random: randomBytes });
  await expect(running.released({ identity })).resolves.toEqual(keys(saying('PCR')));
});

it("Tappd's derived key gets no proof, and its random key gets one", async () => {
  const running = await RunningApplication.start('tdx');
  const withKey = async (wanted: object) =>
    running.released({ identity: await running.certificate({ ...CLIENT, ...wanted }, 'Tappd') });
  expect(await withKey({ path: 'tls' })).toEqual(keys(NO_PROOF));
  expect(await withKey({ random_seed: true })).toEqual(keys('released'));
});

it("a client's key works to the last second of its certificate", async () => {
  const running = await RunningApplication.start('tdx');
  const identity = await running.certificate({ ...CLIENT, not_after: NOW + 60 });
  const at = async (time: number) => {
    running.kms.overrides = { clock: () => time };
    await running.kms.start();
    return running.released({ identity });
  };
  expect(await at(NOW + 60.5)).toEqual(keys('released'));
  expect(await at(NOW + 61)).toEqual(keys(saying('has ended with its certificate')));
});

it('a proof of a leaked app epoch gets nothing, and a later one gets everything', async () => {
  const running = await RunningApplication.start('nitro-enclave');
  const [proofKey, identity] = [await running.proofKey(), await running.certificate(CLIENT)];
  running.edit({ currentAppEpoch: 1 });
  const later = await running.proofKey({ app_epoch: 1 });
  await running.kms.rotate();
  // The audit log of this KMS would block the version, so another one, which has served nobody, decides.
  await running.forgetReleases();
  running.edit({ leak: { appEpoch: 0, composeHashes: [] } });
  expect(await running.released({ proofKey, isBound: true })).toEqual(all(LEAKED));
  expect(await running.released({ identity, isBound: true })).toEqual(keys(LEAKED));
  const forEpochs = (epochs: object) => running.released({ identity, epochs });
  expect(await forEpochs({ root_epoch: 0, app_epoch: 0 })).toEqual(keys(LEAKED));
  expect(await forEpochs({ root_epoch: 0, app_epoch: 1 })).toEqual(keys(LEAKED));
  expect(await forEpochs({ root_epoch: 1, app_epoch: 0 })).toEqual(keys(LEAKED));
  expect(await running.released({ proofKey: later })).toEqual(all('released'));
});

it('a proof of a leaked root gets nothing, once the root after the leak is current', async () => {
  const running = await RunningApplication.start('tdx');
  const { kms } = running;
  const proofKey = await running.proofKey();
  const next = await kms.newest('CreateRootEpoch', { leaked: true });
  await kms.owner.register(next);
  running.edit({ currentAppEpoch: 1 });
  expect(await running.released({ proofKey })).toEqual(all('released'));
  await kms.owner.activate(next);
  await kms.newest();

  // A machine of the new root attests the bytes of the thief.
  running.reboot();
  await running.machine.emitEvent?.('key-provider', Buffer.from(JSON.stringify({ name: 'kms', id: next.ca_pubkey })));
  await running.machine.emitEvent?.('system-ready', new Uint8Array());
  const { machine: evidence } = running;
  expect(await running.released({ evidence, proofKey })).toEqual(all(LEAKED));
  const epochs = { root_epoch: 0, app_epoch: 0 };
  expect(await running.released({ evidence, proofKey, epochs })).toEqual(all(LEAKED));
  expect(await running.released({ evidence, proofKey: running.derivedProofKey(1) })).toEqual(all('released'));
});

it('the refusal names both ways out, and each lets a caller without a proof in', async () => {
  const running = await RunningApplication.start('tdx');
  const { GetKey: refusal } = await running.released();
  for (const name of ['insecureKeysWithoutProof', 'core.insecure_keys_without_proof']) expect(refusal).toContain(name);
  running.edit({ insecureKeysWithoutProof: true });
  expect(await running.released()).toEqual(all('released'));
  running.edit({ insecureKeysWithoutProof: false });
  expect(await running.released()).toEqual(all(NO_PROOF));
  running.kms.core['insecure_keys_without_proof'] = true;
  await running.kms.start();
  expect(await running.released()).toEqual(all('released'));
});

it('SEV-SNP needs no proof, since its evidence cannot show one to be needed', async () => {
  const running = await RunningApplication.start('sev-snp');
  expect(await running.released({ evidence: running.machine })).toEqual(all('released'));
});
