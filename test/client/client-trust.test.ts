// What the client demands of a server before it takes an answer.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { TLSSocket } from 'node:tls';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import type { AttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { MAX_SENT_BOOT_RECORD } from '../../src/attestation/gpu/boot-record.ts';
import type { KmsClient, KmsClientOptions } from '../../src/client/kms-client.ts';
import { openPinnedCall } from '../../src/client/pinned-call.ts';
import { raTlsConnect, type RaTlsTarget } from '../../src/client/ra-tls-connect.ts';
import { CollateralError } from '../../src/lib/errors/collateral-error.ts';
import { EvidenceSourceError } from '../../src/lib/errors/evidence-source-error.ts';
import { signCsr } from '../../src/lib/x509/csr.ts';
import { issueRootLinks } from '../../src/lib/x509/root-links.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { NOW } from '../support/development-kms.ts';
import { app } from '../support/kms/callers.ts';
import { callerKey, CSR, machine, releasing, verifier } from '../support/kms/in-process-releases.ts';
import {
  CURRENT,
  EARLIER,
  FOREIGN,
  GENUINE,
  keysAt,
  kmsCertificate,
  LISTED,
  type Script,
  startScriptedKms,
} from '../support/kms/scripted-kms.ts';
import { refusedWith } from '../support/refused-with.ts';
import { hex } from '../support/vectors.ts';

const kms = await startScriptedKms();
afterAll(kms.stop);

const signal = AbortSignal.any([]);
const { csr, signature } = signCsr(callerKey, CSR, new Uint8Array());
const CALLS = {
  GetTempCaCert: (client: KmsClient) => client.getTempCaCert(),
  GetMeta: (client: KmsClient) => client.getMeta(signal),
  GetSealedEnvPubKey: (client: KmsClient) => client.getSealedEnvPubKey(app.appId, signal),
  GetIdentityBundle: (client: KmsClient) => client.getIdentityBundle(signal),
  GetAppKey: (client: KmsClient) => client.getAppKey(''),
  GetKey: (client: KmsClient) => client.getKey('a'),
  SignCert: (client: KmsClient) => client.signCert(csr, signature, 'config'),
  IssueSvid: (client: KmsClient) => client.issueSvid({}, signal),
  IssueJwtSvid: (client: KmsClient) => client.issueJwtSvid({}, signal),
};
type Method = keyof typeof CALLS;

function outcome(method: Method, script: Script = {}, options: Partial<KmsClientOptions> = {}): Promise<string> {
  kms.play(script);
  const answer: Promise<unknown> = CALLS[method](kms.client(options));
  return answer
    .then((value) => (value === undefined ? 'nothing' : 'taken'))
    .catch(({ code }: { code: string }) => code);
}

const NOT_TRUSTED = 'KMS_NOT_TRUSTED';
const AT_BOOT = { rootPem: null };
const WITHOUT_LIST = kmsCertificate({ roots: undefined });
const ALL_LEAKED = kmsCertificate({ roots: LISTED.map((root) => ({ ...root, isLeaked: true })) });
const UNATTESTED = kmsCertificate({ attestation: null });
const OF_FOREIGN_ROOT = kmsCertificate({}, FOREIGN.rootCa);
const FOREIGN_PEM = FOREIGN.rootCa.certificatePem;
const PROOF = 'GetSessionEvidence';
const BOTH_PROOFS = 'GetTempCaCert GetSessionEvidence+ GetSessionChallenge+ BindSession+';
const [EARLIER_KEYS, EARLIER_CHAIN] = [await keysAt(0), await releasing().SignCert()];
const refusal = { error: 'no' };

describe.each<[Method, usual: string, proven: string, needsEvidence: boolean]>([
  ['GetTempCaCert', 'GetTempCaCert', `${PROOF} GetTempCaCert`, true],
  ['GetMeta', 'GetMeta', `${PROOF} GetMeta`, false],
  ['GetSealedEnvPubKey', 'GetSealedEnvPubKey', `${PROOF} GetSealedEnvPubKey`, false],
  ['GetIdentityBundle', 'GetIdentityBundle', `GetIdentityBundle ${PROOF} GetIdentityBundle`, false],
  ['GetAppKey', 'GetTempCaCert GetSessionChallenge+ BindSession+ GetAppKey+', `${BOTH_PROOFS} GetAppKey+`, true],
  ['GetKey', 'GetTempCaCert GetKey+', `${BOTH_PROOFS} GetKey+`, true],
  ['SignCert', 'SignCert', `${BOTH_PROOFS} SignCert+`, false],
  ['IssueSvid', 'IssueSvid', `${BOTH_PROOFS} IssueSvid+`, false],
  ['IssueJwtSvid', 'IssueJwtSvid', `${BOTH_PROOFS} IssueJwtSvid+`, false],
])('%s', (method, usual, proven, needsEvidence) => {
  it(`costs the KMS no quote, and needs its evidence under a known root: ${needsEvidence}`, async () => {
    expect([await outcome(method), kms.asked()]).toEqual(['taken', usual]);
    expect(await outcome(method, { certificate: UNATTESTED })).toBe(needsEvidence ? NOT_TRUSTED : 'taken');
  });

  it('is taken only on a proven session where binding is demanded', async () => {
    expect([await outcome(method, { provesSession: true }, { bindSession: true }), kms.asked()]).toEqual([
      'taken',
      proven,
    ]);
    expect(await outcome(method, {}, { bindSession: true })).toBe(NOT_TRUSTED);
  });
});

describe('the root of a server', () => {
  it('must be the known one, or at a boot the pinned one with evidence', async () => {
    expect(await outcome('GetMeta', { certificate: OF_FOREIGN_ROOT })).toBe(NOT_TRUSTED);
    expect([await outcome('GetMeta', {}, AT_BOOT), kms.asked()]).toEqual(['taken', 'GetTempCaCert GetMeta']);
    expect(await outcome('GetMeta', { certificate: UNATTESTED }, AT_BOOT)).toBe(NOT_TRUSTED);
    const foreign = { certificate: OF_FOREIGN_ROOT, answers: { GetTempCaCert: { ca_cert: FOREIGN_PEM } } };
    kms.play(foreign);
    await expect(kms.client(AT_BOOT).getMeta(signal)).rejects.toThrow(`expected: ${hex(CURRENT.rootCaKey.spki)}`);
    expect(await outcome('GetMeta', foreign, { ...AT_BOOT, rootSpki: null })).toBe('taken');
  });

  it('is named by anybody at a boot, even without evidence, since the pin decides', async () => {
    expect(await outcome('GetTempCaCert', { certificate: UNATTESTED }, AT_BOOT)).toBe('taken');
  });

  it('may be one that the pinned root links to', async () => {
    const pinned = { ...AT_BOOT, rootSpki: EARLIER.rootCaKey.spki };
    const linking = (links: readonly string[]) => ({ answers: { GetTempCaCert: { root_links: links } } });
    const links = issueRootLinks([EARLIER.rootCa, CURRENT.rootCa], defaultValidity(NOW));
    expect(await outcome('GetTempCaCert', linking(links), pinned)).toBe('taken');
    expect(await outcome('GetTempCaCert', linking(links), { ...pinned, rootSpki: null })).toBe('taken');
    expect(await outcome('GetTempCaCert', {}, pinned)).toBe(NOT_TRUSTED);
    kms.play(linking(['text']));
    await expect(kms.client(pinned).getTempCaCert()).rejects.toEqual(refusedWith('KMS_ANSWER_INVALID', 'be read: '));
  });

  it('is never the temporary CA, whose key is public', async () => {
    kms.play();
    await expect(kms.client({ ...AT_BOOT, rootSpki: CURRENT.tmpCaKey.spki }).getTempCaCert()).rejects.toEqual(
      refusedWith(NOT_TRUSTED, 'the pin is the temporary CA'),
    );
  });

  it('is asked for again from a day before its certificate ends, if its key is pinned', async () => {
    const askedAt = async (beforeEnd: number, more = {}): Promise<string> => {
      await outcome('GetMeta', {}, { clock: () => defaultValidity(NOW).notAfter - beforeEnd, ...more });
      return kms.asked();
    };
    expect([await askedAt(86_401), await askedAt(86_400)]).toEqual(['GetMeta', 'GetTempCaCert GetMeta']);
    expect(await askedAt(0, { rootSpki: null })).toBe('GetMeta');
    expect([await outcome('GetMeta', {}, { rootPem: 'text' }), kms.asked()]).toEqual([NOT_TRUSTED, '']);
  });

  it('is asked for again after ten minutes at a boot', async () => {
    const time = { now: NOW };
    const client = kms.client({ ...AT_BOOT, clock: () => time.now });
    kms.play();
    for (const seconds of [0, 599, 601]) await ((time.now = NOW + seconds), client.getTempCaCert());
    expect(kms.asked()).toBe('GetTempCaCert GetTempCaCert');
  });
});

describe('an answer that no known root has signed', () => {
  const foreignKey = hex(FOREIGN.k256.scalar);
  const otherDomain = { ...GENUINE.GetIdentityBundle, trust_domain: 'other.test' };

  it.each<[Method, Record<string, unknown>]>([
    ['GetAppKey', { k256_key: foreignKey }],
    ['GetAppKey', { root_epoch: 2 }],
    ['GetIdentityBundle', otherDomain],
    ['IssueSvid', { bundle: otherDomain }],
    ['IssueSvid', { spiffe_id: 'spiffe://other.test' }],
    ['SignCert', { certificate_chain: [...EARLIER_CHAIN.slice(0, 2), FOREIGN_PEM] }],
  ])('to %s is taken only on a proven session (%#)', async (method, changes) => {
    const answers = { [method]: changes };
    expect(await outcome(method, { answers })).toBe(NOT_TRUSTED);
    expect(await outcome(method, { answers, provesSession: true })).toBe('taken');
  });

  it.each<[Method, Record<string, unknown>]>([
    ['GetMeta', { k256_pubkey: hex(FOREIGN.k256.publicKey) }],
    ['GetSealedEnvPubKey', { app_epoch: 7 }],
  ])('to %s is never taken', async (method, changes) => {
    expect(await outcome(method, { answers: { [method]: changes }, provesSession: true })).toBe(NOT_TRUSTED);
  });

  it('counts as such where its root has leaked', async () => {
    const ofEarlierRoot = { SignCert: { certificate_chain: EARLIER_CHAIN } };
    expect(await outcome('SignCert', { answers: ofEarlierRoot })).toBe('taken');
    for (const certificate of [ALL_LEAKED, WITHOUT_LIST])
      expect(await outcome('SignCert', { answers: ofEarlierRoot, certificate })).toBe(NOT_TRUSTED);
    expect(await outcome('SignCert', { certificate: WITHOUT_LIST })).toBe('taken');
    const knowing = { rootSigner: async () => CURRENT.k256.publicKey };
    expect(await outcome('GetIdentityBundle', { certificate: ALL_LEAKED }, knowing)).toBe(NOT_TRUSTED);
  });

  it.each<[Method, unknown: string]>([
    ['GetAppKey', 'taken'],
    ['GetIdentityBundle', NOT_TRUSTED],
  ])('to %s, from a KMS that lists no roots, is judged by the root that the agent knows', async (method, unknown) => {
    const knowing = (root?: typeof CURRENT) =>
      outcome(method, { certificate: WITHOUT_LIST }, { rootSigner: root && (async () => root.k256.publicKey) });
    expect([await knowing(CURRENT), await knowing(FOREIGN), await knowing()]).toEqual(['taken', NOT_TRUSTED, unknown]);
  });

  it.each<[Method, Script, Partial<KmsClientOptions>, again: string]>([
    ['GetIdentityBundle', { certificate: WITHOUT_LIST }, {}, 'GetIdentityBundle'],
    ['GetIdentityBundle', {}, { bindSession: true }, 'GetIdentityBundle'],
    ['IssueSvid', { certificate: WITHOUT_LIST }, {}, 'IssueSvid'],
    [
      'SignCert',
      { certificate: WITHOUT_LIST, answers: { SignCert: { certificate_chain: EARLIER_CHAIN } } },
      {},
      'SignCert',
    ],
  ])('to %s needs its proof only once (%#)', async (method, script, options, again) => {
    const client = kms.client(options);
    for (const provesSession of [true, false]) await (kms.play({ ...script, provesSession }), CALLS[method](client));
    expect(kms.asked()).toBe(again);
  });

  it('is called untrusted if the proof is refused, and not if it cannot be had or judged', async () => {
    const proving = (answer: typeof refusal | null, options = {}) =>
      outcome('GetIdentityBundle', { certificate: WITHOUT_LIST, answers: { [PROOF]: answer } }, options);
    expect([await proving(refusal), await proving(null)]).toEqual([NOT_TRUSTED, 'KMS_UNREACHABLE']);
    const away = new CollateralError('COLLATERAL_UNAVAILABLE', 'away');
    expect(await proving(refusal, { verifier: { verify: () => Promise.reject(away) } })).toBe(away.code);
  });
});

describe('the proof of a session', () => {
  /** Gives the evidence in certificates as it is, and that of sessions as `fresh` makes it. */
  function proving(fresh: () => typeof machine, script: Script = {}, options = {}) {
    const isOfSession = (): boolean => kms.calls().at(-1)?.method === PROOF;
    const verify: AttestationVerifier['verify'] = async (sent) => {
      const verified = await verifier.verify(sent);
      return isOfSession() ? fresh() : verified;
    };
    kms.play({ provesSession: true, ...script });
    return kms.client({ bindSession: true, verifier: { verify }, ...options }).getMeta(signal);
  }

  it('must be acceptable, and of the machine in the certificate', async () => {
    await expect(proving(() => ({ ...machine, variant: 'dstack-gcp-tdx' }))).rejects.toEqual(
      refusedWith(NOT_TRUSTED, 'of another machine'),
    );
    const lenient = { insecureAllowUnattestedKms: true };
    await proving(() => machine, { certificate: UNATTESTED }, lenient);
    await expect(
      proving(() => ({ ...machine, tcbStatus: 'OutOfDate' }), { certificate: UNATTESTED }, lenient),
    ).rejects.toEqual(refusedWith(NOT_TRUSTED, 'TCB'));
    const away = new CollateralError('COLLATERAL_UNAVAILABLE', 'away');
    const fail = (): never => {
      throw away;
    };
    await expect(proving(fail)).rejects.toBe(away);
  });

  it('of the client alone is made when the KMS demands it', async () => {
    expect(await outcome('SignCert', { demandsBinding: true })).toBe('taken');
    expect(kms.asked()).toBe('SignCert GetTempCaCert GetSessionChallenge+ BindSession+ SignCert+');
    expect([await outcome('SignCert', { answers: { SignCert: refusal } }), kms.asked()]).toEqual([
      'KMS_REFUSED',
      'SignCert',
    ]);
    const unbound = { provesSession: true, answers: { GetKey: { error: 'session is not bound' } } };
    expect(await outcome('GetKey', unbound, { bindSession: true })).toBe('KMS_REFUSED');
    expect(kms.asked()).toBe(`${BOTH_PROOFS} GetKey+`);
  });

  it('of the client is left out where the KMS or the device makes none, and not where the KMS is away', async () => {
    expect(await outcome('GetAppKey', { answers: { GetSessionChallenge: refusal } })).toBe('taken');
    expect(await outcome('GetAppKey', { answers: { GetSessionChallenge: null } })).toBe('KMS_UNREACHABLE');
    const failing = (failure: Error): Partial<KmsClientOptions> => ({
      evidence: { attest: async (_data, options) => (options?.signal ? Promise.reject(failure) : machine.attestation) },
    });
    expect(await outcome('GetAppKey', {}, failing(new EvidenceSourceError('DEVICE_ABSENT', 'gone')))).toBe('taken');
    expect(kms.asked()).not.toContain('BindSession');
    expect(await outcome('GetAppKey', {}, failing(Object.assign(new Error('a fault'), { code: 'FAULT' })))).toBe(
      'FAULT',
    );
  });

  it('cannot be demanded on a runtime without the TLS exporter, by either side', async () => {
    const { exportKeyingMaterial } = TLSSocket.prototype;
    onTestFinished(() => void Object.assign(TLSSocket.prototype, { exportKeyingMaterial }));
    Object.assign(TLSSocket.prototype, { exportKeyingMaterial: undefined });
    expect(await outcome('GetMeta', {}, { bindSession: true })).toBe('CONFIG_INVALID');
    expect(await outcome('GetKey', { demandsBinding: true })).toBe('CONFIG_INVALID');
    expect(await outcome('GetKey', { answers: { GetKey: refusal } })).toBe('KMS_REFUSED');
    expect([await outcome('GetAppKey'), kms.asked()]).toEqual(['taken', 'GetTempCaCert GetAppKey+']);
  });
});

describe('keys', () => {
  it('come with the pinned root, or without a pin with that of the connection', async () => {
    const ofEarlierRoot = { answers: { GetAppKey: EARLIER_KEYS } };
    expect(await outcome('GetAppKey', ofEarlierRoot)).toBe(NOT_TRUSTED);
    expect(await outcome('GetAppKey', ofEarlierRoot, { rootSpki: null })).toBe(NOT_TRUSTED);
    expect(await outcome('GetAppKey', {}, { rootSpki: null })).toBe('taken');
  });

  it('of an earlier root come with the trusted CA, and must be of the wanted epochs', async () => {
    kms.play({ answers: { GetAppKey: EARLIER_KEYS, GetKey: { root_epoch: 0 } } });
    const client = kms.client();
    expect(await client.getAppKey('', { rootEpoch: 0 })).toMatchObject({ caCert: CURRENT.rootCa.certificatePem });
    expect(await client.getKey('a', { rootEpoch: 0 })).toMatchObject({ key: expect.any(Uint8Array), rootEpoch: 0 });
    await expect(client.getAppKey('', { rootEpoch: 1 })).rejects.toThrow('is not the one asked for');
  });

  it('are asked for with the pin, the ticket and a boot record that the KMS takes', async () => {
    const sent = async (method: Method, bytes: number, more = {}) => {
      await outcome(method, {}, { gpuBootRecord: async () => new Uint8Array(bytes), ...more });
      return kms.calls().at(-1)?.body;
    };
    const pin = { pinned_ca_pubkey: hex(CURRENT.rootCaKey.spki) };
    const presented = { launch_ticket: 'ticket', gpu_boot_record: '00' };
    expect(await sent('GetKey', 1, { launchTicket: 'ticket' })).toEqual({ name: 'a', ...pin, ...presented });
    expect(await sent('GetAppKey', 0)).toEqual({ api_version: 1, vm_config: '', ...pin });
    expect(await sent('IssueJwtSvid', MAX_SENT_BOOT_RECORD + 1)).toEqual({});
    expect(await sent('IssueJwtSvid', MAX_SENT_BOOT_RECORD)).toHaveProperty('gpu_boot_record');
    expect(await sent('SignCert', 0)).toEqual({
      api_version: 2,
      csr: hex(csr),
      signature: hex(signature),
      vm_config: 'config',
    });
    expect(await sent('GetSealedEnvPubKey', 1)).toEqual({ app_id: hex(app.appId) });
  });
});

it('a call ends when its caller, or every caller of the client, has given up', async () => {
  expect(await outcome('GetKey', {}, { unwanted: () => AbortSignal.abort() })).not.toBe('taken');
  await expect(kms.client().getMeta(AbortSignal.abort())).rejects.toThrow();
  expect(kms.asked()).toBe('');
});

it('an empty certificate chain is an invalid answer', async () => {
  expect(await outcome('SignCert', { answers: { SignCert: { certificate_chain: [] } } })).toBe('KMS_ANSWER_INVALID');
});

describe('a command that has only a pin', () => {
  const open = (script: Script, pin = CURRENT.rootCaKey.spki, known?: Uint8Array[]) => (
    kms.play(script),
    openPinnedCall(kms.url, pin, false, known)
  );

  it('learns the secp256k1 root that the pinned CA has certified', async () => {
    expect(hex((await open({})).signer)).toBe(hex(CURRENT.k256.publicKey));
    await expect(open({}, FOREIGN.rootCaKey.spki)).rejects.toEqual(refusedWith(NOT_TRUSTED, 'is not the pinned one'));
    await expect(open({ certificate: OF_FOREIGN_ROOT })).rejects.toEqual(refusedWith(NOT_TRUSTED, 'cannot connect'));
    const forged = { answers: { GetMeta: { k256_pubkey: hex(FOREIGN.k256.publicKey) } } };
    await expect(open(forged)).rejects.toEqual(refusedWith(NOT_TRUSTED, 'other root keys'));
    await expect(open({ answers: { GetMeta: { ca_cert: 7 } } })).rejects.toMatchObject({ code: 'KMS_ANSWER_INVALID' });
  });

  it('takes only a sealing key that a root has signed, and other answers as they are', async () => {
    const { call } = await open({});
    const ask = () => call('GetSealedEnvPubKey', { app_id: hex(app.appId) });
    expect((await ask()).value('app_epoch')).toBe(2);
    expect((await call('GetIdentityBundle')).value('trust_domain')).toBe('fleet.test');
    kms.play({ answers: { GetSealedEnvPubKey: { app_epoch: 7 } } });
    await expect(ask()).rejects.toEqual(refusedWith(NOT_TRUSTED, 'not signed by a root'));
  });
});

describe('a connection', () => {
  const target = (more: Partial<RaTlsTarget> = {}): RaTlsTarget => {
    const trust = { rootPem: CURRENT.rootCa.certificatePem, check: async () => null };
    return { host: 'localhost', port: kms.port, trust, client: null, connectTimeoutMs: 30_000, signal, ...more };
  };

  it('needs the host name in the certificate', async () => {
    kms.play({ certificate: kmsCertificate({ domain: 'other.test' }) });
    await expect(raTlsConnect(target())).rejects.toEqual(refusedWith(NOT_TRUSTED, `localhost:${kms.port}: `));
  });

  it('is closed when the check refuses it, and not returned when it has ended meanwhile', async () => {
    kms.play();
    const [refused, ended] = [connect(kms.port, '127.0.0.1'), connect(kms.port, '127.0.0.1')];
    await Promise.all([once(refused, 'connect'), once(ended, 'connect')]);
    const over = (transport: typeof ended, check: RaTlsTarget['trust']['check']) =>
      raTlsConnect(target({ openTransport: async () => transport, trust: { rootPem: null, check } }));
    await expect(over(refused, () => Promise.reject(new Error('refused')))).rejects.toThrow('refused');
    await expect(over(ended, () => once(ended.destroy(), 'close').then(() => null))).rejects.toThrow('closed the');
    expect(refused.destroyed).toBe(true);
  });

  it('to a server without TLS is no matter of trust', async () => {
    const plain = createServer(
      (socket) =>
        void socket
          .on('error', () => undefined)
          .resume()
          .end('HTTP/1.1 400 No\r\n\r\n'),
    );
    await once(plain.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void plain.close());
    await expect(raTlsConnect(target({ port: (plain.address() as AddressInfo).port }))).rejects.toEqual(
      refusedWith('KMS_UNREACHABLE', 'it speaks no TLS'),
    );
  });
});
