// A server that has only a KMS's TLS key and certificate tries to change the trust anchors of its callers.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { createKmsClient, type KmsClient, type KmsClientOptions } from '../../src/client/kms-client.ts';
import { KmsAnchors } from '../../src/client/kms-anchors.ts';
import { checkKmsUsage } from '../../src/client/kms-server-trust.ts';
import { attestedCsr } from '../../src/client/kms-cert-signer.ts';
import { KmsReplicas } from '../../src/client/kms-replicas.ts';
import { openPinnedKms } from '../../src/client/pinned-kms.ts';
import { fetchSealingKey } from '../../src/client/sealing-key.ts';
import { fetchTokenKeys } from '../../src/client/token-keys.ts';
import { createKmsSvidIssuer } from '../../src/guest-agent/identity/kms-svid-issuer.ts';
import { findEpochs } from '../../src/guest-agent/provisioning/boot-epochs.ts';
import { createKmsKeySource } from '../../src/kms/roots/kms-key-source.ts';
import { randomP256Key } from '../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { JsonFields } from '../../src/lib/encoding/json-fields.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { certificatePem, parsePemChain } from '../../src/lib/x509/pem.ts';
import { clock, machineOf, NOW, testApp } from '../support/development-kms.ts';
import { type Impostor, type Json, startImpostor, withoutList } from '../support/kms/impostor.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';
import { verifier } from '../support/kms/rotation.ts';
import { openSession } from '../support/session-client.ts';
import { TlsClient } from '../support/tls-client.ts';

const APP = testApp('anchors');
const machine = machineOf(APP);
const CORE = { identity: { trust_domain: 'anchors.test', issuer: 'https://issuer.anchors.test' } };
const NOT_TRUSTED = { code: 'KMS_NOT_TRUSTED' };
const signal = AbortSignal.any([]);

/** The thief's own KMS has the same settings, and gives well-formed responses under other roots. */
let [kms, foreign] = [] as unknown as [Replica, Replica];
beforeAll(async () => {
  [kms, foreign] = [await Replica.bootstrap([APP], CORE), await Replica.bootstrap([APP], CORE)];
});
afterAll(stopAll);

const fileOf = (of: Replica, name: string): string => readFileSync(of.path('keys', name), 'utf8');
const derOf = (pem: string): Uint8Array => parsePemChain(pem, 1)[0] ?? new Uint8Array();
const pinOf = (of: Replica): Uint8Array => parseCertificate(derOf(fileOf(of, 'root-ca.crt'))).spki;

async function responseOf({ port }: Replica, method: string, body: Json = {}): Promise<Json> {
  const client = new TlsClient(port);
  return (await client.call(method, body).finally(() => client.close())).json();
}

/** As an agent has it once it has its keys. */
function clientOf(url: string, more: Partial<KmsClientOptions> = {}, of = kms): KmsClient {
  const trust = { rootPem: fileOf(of, 'root-ca.crt'), rootSpki: pinOf(of), insecureAllowUnattestedKms: false };
  const common = { url, evidence: machine, verifier, appraisal: STRICT_POLICY, clock, random: randomBytes };
  return createKmsClient({ ...common, ...trust, bindSession: false, ...more });
}

function issuerOn(client: KmsClient) {
  const replicas = new KmsReplicas([{ url: '', client }]);
  return createKmsSvidIssuer({
    replicas,
    evidence: machine,
    prove: async () => null,
    vmConfig: '',
    random: randomBytes,
  });
}

async function chainFrom(client: KmsClient, key = randomP256Key(randomBytes)): Promise<readonly string[]> {
  const usage = { serverAuth: true, clientAuth: false, embedQuote: false, embedAppInfo: false };
  const attest = () => machine.attest(certificateReportData(key.spki));
  const request = { key, attest, subject: 'a', altNames: [], notBefore: null, notAfter: null, ...usage };
  const { csr, signature } = await attestedCsr(request);
  return client.signCert(csr, signature, '').then(({ certificateChain }) => certificateChain);
}

/** Another serial number under the same key and signature. */
function altered(der: Uint8Array): Uint8Array {
  const at = Buffer.from(der).indexOf(parseCertificate(der).serial) + 2;
  return der.with(at, (der[at] ?? 0) ^ 1);
}

/** A verifier that counts the evidence of sessions and certificates that it is shown. */
function counting() {
  const verify = vi.fn(verifier.verify);
  return { verify, sessions: () => verify.mock.calls.length / 2 };
}

const firstOf = (list: unknown): Json => (list as Json[])[0] ?? {};
const BUNDLES: Record<string, (genuine: Json, other: Json) => Json> = {
  'a foreign bundle': (_genuine, other) => other,
  'a foreign CA': (genuine, { authorities }) => ({ ...genuine, authorities }),
  'a foreign CA as a pending one': (genuine, other) => ({
    ...genuine,
    authorities: [firstOf(genuine['authorities']), { ...firstOf(other['authorities']), root_epoch: 1 }],
  }),
  'a CA without a signature': (genuine, other) => ({
    ...genuine,
    authorities: [{ ...firstOf(other['authorities']), signature: undefined }],
  }),
  'another certificate for the key of the CA': (genuine) => {
    const ca = firstOf(genuine['authorities']);
    return {
      ...genuine,
      authorities: [{ ...ca, certificate: hex(altered(Buffer.from(String(ca['certificate']), 'hex'))) }],
    };
  },
  'a foreign token key': (genuine, { token_issuer }) => ({ ...genuine, token_issuer }),
  'another trust domain': (genuine) => ({ ...genuine, trust_domain: 'other.test' }),
};

describe.each([
  ['lists its roots', () => startImpostor(kms)],
  ['lists no roots', () => startImpostor(kms, withoutList(kms))],
])('a caller that demands no binding, where the certificate %s,', (_, start) => {
  const rootSigner = async () => Buffer.from((await kms.newest()).k256_pubkey, 'hex');

  it('takes the bundle that its root has signed without a quote, and no other', async () => {
    const [impostor, other] = [await start(), await responseOf(foreign, 'GetIdentityBundle')];
    const client = clientOf(impostor.url, { rootSigner });
    await client.getIdentityBundle(signal);
    expect(impostor.asked).toEqual(['GetIdentityBundle']);
    for (const [name, forge] of Object.entries(BUNDLES)) {
      impostor.forge = { GetIdentityBundle: (genuine) => forge(genuine, other) };
      await expect(client.getIdentityBundle(signal), name).rejects.toMatchObject(NOT_TRUSTED);
    }
  });

  it('takes no foreign bundle, certificate or name with an SVID', async () => {
    const [impostor, bundle] = [await start(), await responseOf(foreign, 'GetIdentityBundle')];
    const issuer = issuerOn(clientOf(impostor.url, { rootSigner }));
    const { challenge } = await issuer.bundle(signal);
    expect((await issuer.issue(challenge, signal)).spiffeId).toContain(hex(APP.appId));
    for (const forge of [
      (genuine: Json) => ({ ...genuine, bundle }),
      (genuine: Json) => ({
        ...genuine,
        bundle: { ...(genuine['bundle'] as Json), token_issuer: bundle['token_issuer'] },
      }),
      (genuine: Json) => ({ ...genuine, spiffe_id: 'spiffe://anchors.test/app/00' }),
      (genuine: Json) => ({
        ...genuine,
        certificate: hex(altered(Buffer.from(String(genuine['certificate']), 'hex'))),
      }),
    ]) {
      impostor.forge = { IssueSvid: forge };
      await expect(issuer.issue(challenge, signal)).rejects.toMatchObject({ cause: NOT_TRUSTED });
    }
  });

  it('takes only a certificate chain of its root, for its key', async () => {
    const impostor = await start();
    const client = clientOf(impostor.url);
    const [earlier, other] = [await chainFrom(client), await chainFrom(clientOf(foreign.url, {}, foreign))];
    expect(impostor.asked).toEqual(['SignCert']);
    const [, otherCa = '', otherRoot = ''] = other;
    for (const forge of [
      () => earlier,
      (chain: string[]) => chain.with(1, otherCa),
      (chain: string[]) => chain.with(2, otherRoot),
      (chain: string[]) => [...chain, otherRoot],
      (chain: string[]) => chain.with(2, certificatePem(altered(derOf(chain[2] ?? '')))),
      (chain: string[]) => chain.with(2, otherRoot.replaceAll(' CERTIFICATE', ' X509 CERTIFICATE') + chain[2]),
    ]) {
      impostor.forge = {
        SignCert: (genuine) => ({ certificate_chain: forge(genuine['certificate_chain'] as string[]) }),
      };
      await expect(chainFrom(client), String(forge)).rejects.toMatchObject(NOT_TRUSTED);
    }
  });

  it('takes no foreign CA under its root, even with a leaf of that CA for its key', async () => {
    const impostor = await start();
    const client = clientOf(impostor.url);
    const key = randomP256Key(randomBytes);
    const [, , root] = await chainFrom(client, key);
    const [foreignLeaf, foreignCa] = await chainFrom(clientOf(foreign.url, {}, foreign), key);
    impostor.forge = { SignCert: () => ({ certificate_chain: [foreignLeaf, foreignCa, root] }) };
    await expect(chainFrom(client, key)).rejects.toMatchObject(NOT_TRUSTED);
  });
});

it('an agent that demands no binding learns no other root epoch for its keys', async () => {
  const [impostor, keys] = [await startImpostor(kms), await clientOf(kms.url).getAppKey('')];
  const find = () => findEpochs(keys, APP.appId, clientOf(impostor.url), signal);
  expect(await find()).toEqual({ rootEpoch: 0, appEpoch: 0 });
  impostor.forge = { GetMeta: (genuine) => ({ ...genuine, earlier_k256_pubkeys: ['00', genuine['k256_pubkey']] }) };
  await expect(find()).rejects.toMatchObject(NOT_TRUSTED);
  impostor.forge = { GetSealedEnvPubKey: (genuine) => ({ ...genuine, root_epoch: 1 }) };
  await expect(find()).rejects.toMatchObject(NOT_TRUSTED);
});

describe('a command that has only a pin', () => {
  const request = { appId: APP.appId, legacy: false, now: NOW };
  const COMMANDS = {
    'sealing key': ({ url }: Impostor) => fetchSealingKey(url, pinOf(kms), request),
    'legacy sealing key': ({ url }: Impostor) => fetchSealingKey(url, pinOf(kms), { ...request, legacy: true }),
    'token key': ({ url }: Impostor) => fetchTokenKeys(url, pinOf(kms)),
  };

  it.each(Object.entries(COMMANDS))('takes no %s that a root of the thief has signed', async (_, command) => {
    const impostor = await startImpostor(kms);
    const genuine = await command(impostor);
    expect(await command(await startImpostor(kms, withoutList(kms))), 'without a list of roots').toEqual(genuine);
    const { k256_pubkey } = await responseOf(foreign, 'GetMeta');
    impostor.forge = { GetMeta: (meta) => ({ ...meta, k256_pubkey }) };
    for (const method of ['GetSealedEnvPubKey', 'GetAppEnvEncryptPubKey', 'GetIdentityBundle']) {
      const other = await responseOf(foreign, method, method === 'GetIdentityBundle' ? {} : { app_id: hex(APP.appId) });
      impostor.forge = { ...impostor.forge, [method]: () => other };
    }
    await expect(command(impostor)).rejects.toMatchObject(NOT_TRUSTED);
  });

  it('learns no other app epoch', async () => {
    const impostor = await startImpostor(kms);
    const { call } = await openPinnedKms(impostor.url, pinOf(kms));
    impostor.forge = { GetSealedEnvPubKey: (genuine) => ({ ...genuine, app_epoch: 7 }) };
    await expect(call(KMS.method.getSealedEnvPubKey, { appId: APP.appId })).rejects.toMatchObject(NOT_TRUSTED);
  });

  it('takes no other certificate for the pinned key', async () => {
    const impostor = await startImpostor(kms);
    const ca_cert = certificatePem(altered(derOf(fileOf(kms, 'root-ca.crt'))));
    const forge = (genuine: Json): Json => ({ ...genuine, ca_cert });
    impostor.forge = { GetMeta: forge, GetTempCaCert: forge };
    await expect(openPinnedKms(impostor.url, pinOf(kms))).rejects.toMatchObject(NOT_TRUSTED);
    await expect(clientOf(impostor.url, { rootPem: null }).getTempCaCert()).rejects.toMatchObject(NOT_TRUSTED);
  });
});

describe('a caller that demands binding', () => {
  const CALLS: Record<keyof KmsClient, (client: KmsClient) => Promise<unknown>> = {
    getTempCaCert: (client) => client.getTempCaCert(),
    getAppKey: (client) => client.getAppKey(''),
    getKey: (client) => client.getKey('a'),
    signCert: chainFrom,
    getMeta: (client) => client.getMeta(signal),
    getSealedEnvPubKey: (client) => client.getSealedEnvPubKey(APP.appId, signal),
    getIdentityBundle: (client) => client.getIdentityBundle(signal),
    issueSvid: (client) => client.issueSvid({}, signal),
    issueJwtSvid: (client) => client.issueJwtSvid({}, signal),
  };

  it.each(Object.entries(CALLS))('gets nothing from %s, not even what is genuine', async (_, call) => {
    const client = clientOf((await startImpostor(kms)).url, { bindSession: true });
    await expect(call(client)).rejects.toMatchObject({ ...NOT_TRUSTED, cause: { code: 'REPORT_DATA_MISMATCH' } });
  });

  it('takes no root from it as a replica that joins', async () => {
    const common = { evidence: machine, verifier, appraisal: STRICT_POLICY, clock, random: randomBytes, log: SILENT };
    const source = createKmsKeySource({ ...common, requireSessionBinding: true, insecureJoinUnbound: false });
    const admit = async (): Promise<void> => undefined;
    expect(await source.publicRoot({ url: kms.url, admit })).toHaveLength(33);
    await expect(source.publicRoot({ url: (await startImpostor(kms)).url, admit })).rejects.toMatchObject(NOT_TRUSTED);
  });
});

describe('through a rotation', () => {
  /** A KMS with a clock that runs. */
  async function start() {
    const own = await Replica.bootstrap([APP], CORE);
    const time = { skew: 0 };
    own.overrides = { clock: () => Date.now() / 1000 + time.skew };
    await own.start();
    onTestFinished(() => own.stop());
    return { own, time };
  }
  const epochsIn = async (client: KmsClient): Promise<unknown[]> =>
    (await client.getIdentityBundle(signal)).objects('authorities', 8).map((ca) => ca.value('root_epoch'));

  it('polls cost a quote only where binding is demanded, and only when the bundle or its time has changed', async () => {
    const [{ own, time }, lenient, strict] = [await start(), counting(), counting()];
    const clients = [
      clientOf(own.url, { verifier: lenient }, own),
      clientOf(own.url, { verifier: strict, bindSession: true }, own),
    ];
    const expectPolls = async (epochs: number[], proofs: number): Promise<void> => {
      for (const client of [...clients, ...clients]) expect(await epochsIn(client)).toEqual(epochs);
      expect([lenient.sessions(), strict.sessions()]).toEqual([0, proofs]);
    };
    await expectPolls([0], 1);
    const next = await own.newest('CreateRootEpoch');
    await own.owner.register(next);
    await expect.poll(() => epochsIn(clients[0] as KmsClient)).toEqual([0, 1]);
    await expectPolls([0, 1], 2);
    await own.owner.activate(next);
    await expect.poll(async () => (await own.newest()).state).toBe('current');
    await expectPolls([0, 1], 3);
    time.skew = 30;
    await expectPolls([0, 1], 4);
    expect((await chainFrom(clients[0] as KmsClient)).map(derOf).at(-1)).toEqual(derOf(fileOf(own, 'root-ca.crt')));
    expect(lenient.sessions()).toBe(0);
  });

  it('an earlier bundle does not count once a later one was seen, and the certificate names a leaked root', async () => {
    const own = await Replica.bootstrap([APP], CORE);
    const [earlier, anchors] = [await responseOf(own, 'GetIdentityBundle'), new KmsAnchors()];
    const first = await own.newest();
    const next = await own.newest('CreateRootEpoch', { leaked: true });
    await own.owner.register(next);
    await own.owner.activate(next);
    await expect.poll(async () => (await own.newest()).state).toBe('current');
    const signers = [first, next].map((root) => Buffer.from(root.k256_pubkey, 'hex'));
    const isSigned = (bundle: Json): boolean =>
      anchors.acceptSignedBundle(
        new JsonFields(bundle, 'bundle', (text) => new Error(text)),
        (epoch) => signers[epoch],
      );
    const later = await responseOf(own, 'GetIdentityBundle');
    expect([earlier, later, earlier].map(isSigned)).toEqual([true, true, false]);
    const session = await openSession('prpc over HTTP/1.1', own.port, null);
    onTestFinished(session.close);
    const listed = checkKmsUsage(session.socket.getPeerCertificate().raw);
    expect(listed?.map(({ signer, isLeaked }) => [hex(signer), isLeaked])).toEqual([
      [first.k256_pubkey, true],
      [next.k256_pubkey, false],
    ]);
  });

  it('the TLS key takes back no leak that a peer has told', async () => {
    const own = await Replica.bootstrap([APP], CORE);
    const [impostor, peer] = [await startImpostor(own), await own.join()];
    const marked = (policy: string): string => {
      const parsed = JSON.parse(policy) as { apps: Record<string, object> };
      for (const entry of Object.values(parsed.apps))
        Object.assign(entry, { currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes: [] } });
      return JSON.stringify(parsed);
    };
    own.policy = marked(own.policy);
    peer.setAppEpoch(APP, 1);
    peer.core = { ...peer.core, audit: { peers: [impostor.url] } };
    await peer.start();
    await expect(peer.key(APP)).rejects.toThrow('leak');
    impostor.forge = { ExchangeEpochs: (genuine) => ({ ...genuine, journal: '00'.repeat(16), apps: [] }) };
    await peer.epochs();
    await expect(peer.key(APP)).rejects.toThrow('leak');
  });
});
