// What the client offers on each connection, and what it checks there anew.
import { TLSSocket } from 'node:tls';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { areSignedKeys } from '../../src/client/kms-anchors.ts';
import { refuseTemporaryCa } from '../../src/client/kms-server-trust.ts';
import { openPinnedCall } from '../../src/client/pinned-call.ts';
import { raTlsConnect, type RaTlsTarget } from '../../src/client/ra-tls-connect.ts';
import { rootProtocol } from '../../src/lib/x509/root-links.ts';
import { machine } from '../support/kms/in-process-releases.ts';
import { CURRENT, GENUINE, kmsCertificate, startScriptedKms } from '../support/kms/scripted-kms.ts';
import { refusedWith } from '../support/refused-with.ts';
import { hex } from '../support/vectors.ts';

const kms = await startScriptedKms();
afterAll(kms.stop);

const signal = AbortSignal.any([]);
const PIN = CURRENT.rootCaKey.spki;
const trust = { rootPem: null, check: async () => null };
const target: RaTlsTarget = {
  host: 'localhost',
  port: kms.port,
  trust,
  client: null,
  connectTimeoutMs: 30_000,
  signal,
};

it('takes keys only from a server with evidence, also after another one has named the root', async () => {
  const client = kms.client();
  kms.play();
  const keys = await client.getAppKey('');
  expect([hex(keys.k256Key), keys.caCert]).toEqual([GENUINE.GetAppKey['k256_key'], CURRENT.rootCa.certificatePem]);
  expect(kms.calls().find(({ method }) => method === 'BindSession')?.body).toHaveProperty('attestation');
  kms.play({ certificate: kmsCertificate({ attestation: null }) });
  await expect(client.getAppKey('')).rejects.toEqual(refusedWith('KMS_NOT_TRUSTED', 'carries no attestation'));

  const { attestation } = machine;
  const own = { ...attestation, stack: { ...attestation.stack, config: 'unreadable' } };
  expect(areSignedKeys(keys, { signer: CURRENT.k256.publicKey }, own, '{}'), 'by the given configuration').toBe(true);
});

it('asks for a proof of a bundle with a root that the certificate lacks, and says why that failed', async () => {
  const [ca] = GENUINE.GetIdentityBundle['authorities'] as object[];
  kms.play({ answers: { GetIdentityBundle: { authorities: [{ ...ca, root_epoch: 2 }] } } });
  await expect(kms.client().getIdentityBundle(signal)).rejects.toEqual(
    refusedWith('KMS_NOT_TRUSTED', 'not at the other end of the connection'),
  );
});

it('on a runtime without the TLS exporter, asks for no proof', async () => {
  const { exportKeyingMaterial } = TLSSocket.prototype;
  onTestFinished(() => void Object.assign(TLSSocket.prototype, { exportKeyingMaterial }));
  Object.assign(TLSSocket.prototype, { exportKeyingMaterial: undefined });
  kms.play();
  await expect(kms.client({ bindSession: true }).getMeta(signal)).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  expect(kms.asked()).toBe('');
});

it('asks for the current root, the pinned one, or that of the address', async () => {
  const offered = async (connect: () => Promise<unknown>) => (kms.play(), await connect(), kms.offered());
  const [current, pinned] = [rootProtocol('current'), rootProtocol(PIN)];
  expect(await offered(() => openPinnedCall(kms.url, PIN))).toEqual(['http/1.1', current]);
  expect(await offered(() => openPinnedCall(kms.url, PIN, true))).toEqual(['http/1.1', pinned]);
  const ofAddress = async () => (await raTlsConnect({ ...target, askedRoot: null })).socket.destroy();
  expect(await offered(ofAddress)).toEqual(['http/1.1']);
});

it.each([null, 'text'])('a transport that fails with %j leaves the KMS unreachable', async (reason) => {
  const openTransport = () => Promise.reject(reason);
  await expect(raTlsConnect({ ...target, openTransport })).rejects.toMatchObject({ code: 'KMS_UNREACHABLE' });
});

it('without a pin, no temporary CA is taken for one', () => {
  expect(() => refuseTemporaryCa(null, CURRENT.tmpCa.certificatePem)).not.toThrow();
});
