import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer, type TLSSocket } from 'node:tls';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { checkOptions } from '../../src/client/check-arguments.ts';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import type { KmsApp } from '../../src/app/kms/kms.ts';
import { NO_SOURCES } from '../../src/attestation/sources.ts';
import type * as Client from '../../src/client/index.ts';
import { DstackKms, type DstackKmsOptions, sealEnv } from '../../src/client/index.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { keyOfTypedName } from '../../src/client/dstack-kms.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { readEvidence, readProof } from '../../src/lib/x509/dstack-extensions.ts';
import { parsePemChain } from '../../src/lib/x509/pem.ts';
import { bytes, hex } from '../support/agent-fixture.ts';
import { SEED } from '../support/agent-directory.ts';
import { cleanups } from '../support/cleanups.ts';
import { portOf } from '../support/recorded-kms.ts';
import { startAgent, verifier } from '../support/running-agent.ts';
import { loadInOtherRealm } from '../support/sdk/other-realm.ts';
import { expectConcealed } from '../support/secret-conversions.ts';
import { ROOT_PEM, startTestKms, type TestKms } from '../support/test-kms.ts';
import { wrongTypes } from '../support/wrong-types.ts';
import { createRootedKms } from '../support/kms/first-root.ts';
import { NAMED_ROOTS } from '../support/kms/completed-config.ts';

const trustRoots = developmentRoots(bytes(SEED));
const statements = createDevelopmentCollateral(createDevelopmentTdxPki(bytes(SEED)), {
  now: Math.floor(Date.now() / 1000),
});
const collateral = { getCollateral: async () => statements };

const directory = mkdtempSync(join(tmpdir(), 'kms-'));
let kms: KmsApp;
let url = '';
/** Root CA of the KMS, PEM. */
let root = '';
/** The guest agent of an application with keys from this KMS. */
let agent: DstackClient;
let proofKey: Uint8Array;

beforeAll(async () => {
  writeFileSync(join(directory, 'seed'), SEED);
  const listen = { address: '127.0.0.1', port: 0 };
  const core = {
    cert_dir: join(directory, 'keys'),
    onboard: { ...listen, auto_bootstrap_domain: 'localhost' },
    insecure_skip_self_authorization: true,
    image: { verify: false },
    auth_api: { type: 'dev' },
    attestation: NAMED_ROOTS,
    evidence: { source: 'development', seed_file: join(directory, 'seed') },
  };
  kms = createRootedKms(parseKmsConfig({ rpc: listen, core }, 'test'), { roots: trustRoots, collateral });
  await kms.start();
  url = `https://localhost:${portOf(kms)}`;
  root = readFileSync(join(directory, 'keys', 'root-ca.crt'), 'utf8');
});

afterAll(async () => {
  await kms.stop(1000);
  rmSync(directory, { recursive: true });
});

beforeEach(async () => {
  const compose = { key_provider: 'kms', key_provider_id: spkiOf(root) };
  const { directory: files } = await startAgent({ kmsUrls: [url], withKeys: false, compose }, {}, { verifier });
  agent = new DstackClient(files.dstackSock);
  proofKey = await agent.getKey('dstack/kms-proof-v1');
});

function spkiOf(pem: string): string {
  const [der = new Uint8Array()] = parsePemChain(pem, 1);
  return hex(parseCertificate(der).spki);
}

/** A program on the agent's machine that asks the KMS itself. */
function program(options: Partial<DstackKmsOptions> = {}, Kms = DstackKms): DstackKms {
  const attest = async (reportData: Uint8Array): Promise<Uint8Array> =>
    bytes((await agent.attest(reportData)).attestation);
  return new Kms({
    urls: [url],
    root,
    attest,
    proofKey,
    trustRoots,
    sources: { ...NO_SOURCES, collateral },
    ...options,
  });
}

describe('DstackKms', () => {
  it('gets the key that the guest agent of the application returns for this name', async () => {
    const key = hex(await program().getKey('my-api-key'));
    expect(key).toBe(hex(await agent.getKey('my-api-key')));
    expect(hex(await program({ root: spkiOf(root) }).getKey('my-api-key'))).toBe(key);
    expect(hex(await program({ bindSession: true }).getKey('my-api-key'))).toBe(key);
  });

  it('gets no key without the proof key and its epochs, and takes nothing else for them', async () => {
    for (const [options, text] of [
      [{ proofKey: undefined }, 'needs a proof'],
      [{ proofEpochs: { appEpoch: 1 } }, 'root epoch 0 and app epoch 1'],
    ] as const)
      await expect(program(options as object).getKey('a')).rejects.toMatchObject({
        kmsCode: 'UNAUTHORIZED',
        message: expect.stringContaining(text),
      });
    expect(await program({ proofEpochs: proofKey as object }).getKey('a')).toHaveLength(32);
    for (const wrong of [
      { proofKey: hex(proofKey) },
      { proofKey: proofKey.subarray(1) },
      { proofKey: undefined, proofEpochs: {} },
      { proofEpochs: { rootEpoch: '1' } },
      { proofEpochs: { appEpoch: -1 } },
    ])
      expect(() => program(wrong as object)).toThrow(/proofKey|proofEpochs/);
  });

  it("gives a client's certificate a proof, and a server's none", async () => {
    const proofOf = async (usageServerAuth: boolean) => {
      const made = await program().getTlsKey({ usageRaTls: true, usageClientAuth: true, usageServerAuth });
      return readProof(parseCertificate(parsePemChain(made.certificate_chain[0] ?? '', 1)[0] ?? new Uint8Array()));
    };
    expect(await proofOf(false)).toHaveLength(48);
    expect(await proofOf(true)).toBeNull();
  });

  it('gets a certificate of the application, with evidence', async () => {
    const options = { subject: 'a.example', altNames: ['a.example'], usageRaTls: true };
    const [ours, theirs] = [await program().getTlsKey(options), await agent.getTlsKey(options)];
    const [leaf, appCa] = ours.certificate_chain.map((pem) => new X509Certificate(pem));
    expect(leaf?.verify(appCa?.publicKey as KeyObject)).toBe(true);
    expect(leaf?.checkPrivateKey(createPrivateKey(ours.key))).toBe(true);
    expect(ours.certificate_chain.slice(1).map(spkiOf)).toEqual(theirs.certificate_chain.slice(1).map(spkiOf));
    expect(readEvidence(parseCertificate(Uint8Array.from(leaf?.raw ?? [])))).not.toBeNull();
  });

  it('asks the next KMS when one is away', async () => {
    const gone = 'https://localhost:1';
    expect(await program({ urls: [gone, url] }).getKey('a')).toHaveLength(32);
    await expect(program({ urls: [gone, `${gone}/b`] }).getKey('a')).rejects.toMatchObject({
      code: 'KMS_UNREACHABLE',
      message: expect.stringMatching(/localhost:1: .*localhost:1\/b: /) as string,
    });
  });

  it('asks the next KMS after a refusal, and reports it when no other gives the key', async () => {
    const refusal = { status: 400, body: '{"error":"no such key","code":"KEY_NOT_FOUND"}' };
    const given = { status: 200, body: JSON.stringify({ key: '01'.repeat(32) }) };
    const [older, newer] = await Promise.all([imitatedKms({ GetKey: refusal }), imitatedKms({ GetKey: given })]);
    const both = program({ urls: [older.url, newer.url], root: ROOT_PEM });
    expect(hex(await both.getKey('a'))).toBe('01'.repeat(32));
    const alone = program({ urls: [older.url], root: ROOT_PEM });
    await expect(alone.getKey('a')).rejects.toMatchObject({ code: 'KMS_REFUSED', kmsCode: 'KEY_NOT_FOUND' });
  });

  it('sends nothing to a KMS of another root, or whose evidence is not of the trusted vendors', async () => {
    await expect(program({ root: ROOT_PEM }).getKey('a')).rejects.toMatchObject({ code: 'KMS_NOT_TRUSTED' });
    const strict = program({ trustRoots: {} });
    await expect(strict.getKey('a')).rejects.toMatchObject({ code: 'KMS_NOT_TRUSTED' });
  });

  it('judges the KMS at the date of collateral that is ahead of its clock, if the vendor signed it', async () => {
    const hour = Math.ceil(Date.now() / 3_600_000) * 3600;
    const signedAt = (now: number, seed = bytes(SEED)): DstackKms => {
      const pki = createDevelopmentTdxPki(seed);
      // A service that gives each answer a later date.
      const getCollateral = async () => createDevelopmentCollateral(pki, { now: (now += 3600) - 3600 });
      return program({ sources: { ...NO_SOURCES, collateral: { getCollateral } } });
    };
    const warning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    const issued = Date.parse(
      JSON.parse(createDevelopmentCollateral(createDevelopmentTdxPki(bytes(SEED)), { now: hour }).tcbInfo).issueDate,
    );
    const clock = vi.spyOn(Date, 'now').mockReturnValue(issued - 5000);
    onTestFinished(() => [warning, clock].forEach((spy) => spy.mockRestore()));
    expect(await signedAt(hour).getKey('a')).toHaveLength(32);
    await expect(signedAt(hour + 7200, new Uint8Array(32)).getKey('a')).rejects.toMatchObject({
      code: 'KMS_NOT_TRUSTED',
    });
    expect(warning).not.toHaveBeenCalled();
    expect(await signedAt(hour + 7200).getKey('a')).toHaveLength(32);
    expect(warning.mock.calls[0]?.[0]).toContain('the clock is wrong');
  });

  it('refuses evidence over other data than it asked for', async () => {
    const attest = async (): Promise<Uint8Array> => bytes((await agent.attest('something else')).attestation);
    await expect(program({ attest }).getKey('a')).rejects.toMatchObject({ name: 'EvidenceSourceError' });
  });

  it('refuses trust roots that are not certificates in DER by platform', () => {
    const forms = [[trustRoots.tdx], trustRoots.tdx, ROOT_PEM, 42, { tdx: ROOT_PEM }, { tdx: Buffer.from(ROOT_PEM) }];
    for (const wrong of [...forms, { tdx: [trustRoots.tdx] }, { sevSnp: { Milan: ROOT_PEM } }])
      expect(() => program({ trustRoots: wrong as never })).toThrow(
        /trustRoots (must name certificates in DER|of DstackKms takes)/,
      );
  });

  it('does not take "false" for true, nor ignore an epoch under another name', async () => {
    for (const name of ['insecureAllowUnpinnedKms', 'insecureAllowUnattestedKms', 'bindSession'])
      for (const text of ['false', 'true'])
        expect(() => program({ [name]: text })).toThrow(`${name} is neither true nor false`);
    for (const name of ['usageServerAuth', 'usageClientAuth', 'usageRaTls', 'withAppInfo'])
      await expect(program().getTlsKey({ [name]: 'false' })).rejects.toThrow(`${name} is neither true nor false`);
    await expect(sealEnv({}, { url, root, appId: '', legacy: 'false' as never })).rejects.toThrow('legacy is neither');
    for (const wrong of [{ epoch: 0 }, { rootEpoch: 0, appEpoc: 7 }, '0'] as never[]) {
      await expect(program().getKey('a', wrong)).rejects.toThrow('{ rootEpoch, appEpoch }');
      await expect(program().getAppKeys(wrong)).rejects.toThrow('{ rootEpoch, appEpoch }');
    }
  });

  it('refuses a missing value that would select a key', async () => {
    const client = program({ appId: undefined as never });
    const calls: [string, () => Promise<unknown>][] = [
      ['its epochs', () => client.getKey('a', undefined)],
      ['takes epochs', () => client.getKey('a', 0 as never)],
      ['rootEpoch', () => client.getKey('a', { rootEpoch: null as never })],
      ['appEpoch', () => client.getKeyWithEpochs('a', { appEpoch: undefined })],
      ['rootEpoch', () => client.getAppKeys({ rootEpoch: undefined })],
      ['no name', () => client.getKey(undefined as never)],
      ['"undefined"', () => client.getKey(`user/${undefined}`)],
      ['appId', async () => new DstackKms({ urls: [url], root, appId: undefined as never })],
    ];
    for (const [named, call] of calls)
      await expect(call()).rejects.toMatchObject({ code: 'CONFIG_INVALID', message: expect.stringContaining(named) });
    expect((await keyOfTypedName(client, 'user/undefined', {})).key).toHaveLength(32);
    await expect(client.getKey('')).rejects.toMatchObject({ kmsCode: 'INVALID_ARGUMENT' });
    await expect(sealEnv({}, { url, root, appId: undefined as never })).rejects.toThrow('appId');
  });

  it('works in another realm, as under Jest', async () => {
    const other = await loadInOtherRealm<typeof Client>('src/client/index.ts');
    expect(hex(await program({}, other.DstackKms).getKey('a'))).toBe(hex(await agent.getKey('a')));
    const gone = program({ urls: ['https://localhost:1', 'https://localhost:1/b'] }, other.DstackKms);
    await expect(gone.getKey('a')).rejects.toThrow('ECONNREFUSED');
    const options = { url, root, appId: (await agent.info()).app_id };
    const sealed = await other.sealEnv(new Map([['NAME', 'v'.repeat(5000)]]), options);
    expect(sealed.length).toBeGreaterThan(5000);
  });

  it('turns no secret into text, and logs none', async () => {
    const client = program();
    await expectConcealed(
      (name) => client.getKey(name),
      (key) => key,
    );
    await expectConcealed(
      (name) => client.getKeyWithEpochs(name),
      ({ key }) => key,
    );
    await expectConcealed(
      () => client.getTlsKey(),
      ({ key }) => key,
    );
    const all = client.getAppKeys();
    expect(() => String(all)).toThrow('await it');
    await all;
  });

  describe('and a KMS whose grace period of a minute has ended', () => {
    const verdict = { status: 'OutOfDate', advisoryIds: ['INTEL-SA-00615'], revoked: null } as const;
    const old = createDevelopmentCollateral(
      createDevelopmentTdxPki(bytes(SEED)),
      { now: Math.floor(Date.now() / 1000) },
      verdict,
    );
    const sources = { ...NO_SOURCES, collateral: { getCollateral: async () => old } };
    const getsKey = (tcb: unknown): Promise<boolean> =>
      (async () => program({ sources, tcb: tcb as never }).getKey('a'))().then(
        () => true,
        () => false,
      );
    const listed = { acceptedAdvisoryIds: verdict.advisoryIds };

    it('refuses it, also when the minute is text', async () => {
      expect(await getsKey({ ...listed, tcbGraceSeconds: 60 })).toBe(false);
      expect(() => program({ tcb: { tcbGraceSeconds: '60' as never } })).toThrow(
        'tcb.tcbGraceSeconds must be a number',
      );
    });

    it.each<[string, unknown, object]>([
      ['tcbGraceSeconds', 2 * 86_400, listed],
      ['acceptedTcbStatuses', ['OutOfDate'], listed],
      ['acceptedAdvisoryIds', verdict.advisoryIds, { acceptedTcbStatuses: ['OutOfDate'] }],
    ])('accepts it by %s, and by no value of another type', async (name, right, others) => {
      expect(await getsKey({ ...others, [name]: right })).toBe(true);
      for (const [form, wrong] of wrongTypes(right))
        expect(await getsKey({ ...others, [name]: wrong }), form).toBe(false);
    });
  });

  it('refuses options of another type', async () => {
    const read = (options: object): DstackKmsOptions | null => {
      try {
        return checkOptions({ urls: [url], ...options });
      } catch (error) {
        expect(error).toMatchObject({ code: 'CONFIG_INVALID' });
        return null;
      }
    };
    for (const [form, wrong] of wrongTypes(false)) {
      for (const name of ['insecureAllowUnpinnedKms', 'insecureAllowUnattestedKms'] as const)
        expect(read({ [name]: wrong })?.[name] ?? false, form).toBe(false);
      expect({ insecureAllowDebug: false, ...read({ tcb: { insecureAllowDebug: wrong } })?.tcb }, form).toEqual({
        insecureAllowDebug: false,
      });
    }
    for (const on of ['true', 1, '1']) expect(read({ bindSession: on })).toBeNull();
    for (const [form, wrong] of wrongTypes(5000))
      if (wrong !== null) expect(read({ timeoutMs: wrong }), form).toBeNull();
    for (const tcb of [
      { acceptedTcbStatuses: 'UpToDate' },
      { tcbGraceSeconds: '0' },
      { minimumTcbEvaluationNumber: '1' },
    ])
      expect(read({ tcb })).toBeNull();
    const newest = program({ tcb: { minimumTcbEvaluationNumber: 999 } as never });
    await expect(newest.getKey('a')).rejects.toMatchObject({ code: 'KMS_NOT_TRUSTED' });
  });

  it('honours other spellings and its own results, and refuses a lost option by name', async () => {
    const client = program();
    const found = await client.getKeyWithEpochs('a');
    expect(await client.getKey('a', found)).toEqual(found.key);
    const stored = JSON.parse(JSON.stringify([Uint8Array.from(found.key), Buffer.from(found.key)]));
    for (const key of [found.key, ...stored])
      await expect(client.getKey('a', key)).rejects.toThrow(/is unknown|does not know the option/);
    await expect(client.getKey('a', { app_epoch: 7 } as never)).rejects.toThrow(/app.epoch/i);
    const { certificate_chain: chain } = await client.getTlsKey({ alt_names: ['a.example'] } as never);
    expect(new X509Certificate(chain[0] ?? '').subjectAltName).toBe('DNS:a.example');
    expect(checkOptions({ urls: [url], bind_session: true } as never).bindSession).toBe(true);
    await expect(client.getKey('a', { options: { rootEpoch: 0 } } as never)).rejects.toThrow('"options"');
    await expect(client.getAppKeys({ rootEpoch: 0, root_epoch: 1 } as never)).rejects.toThrow('contradict');
    expect(() => program({ keys: { rootEpoch: 0 } } as never)).toThrow('"keys"');
    expect(() => program({ bindSesion: true } as never)).toThrow('"bindSesion"');
    expect(() => program({ root: undefined, allowUnpinnedKms: true } as never)).toThrow('"allowUnpinnedKms"');
    expect(() => program({ appId: '11'.repeat(20) })).toThrow('appId cannot choose the application');
    await expect(sealEnv({}, { url, root, appId: '', appEpoch: 0 } as never)).rejects.toThrow('"appEpoch"');
  });

  it('says what is wrong with its options, and that this machine has no TEE device', async () => {
    for (const wrong of [
      { urls: [] },
      { urls: url as never },
      { timeoutMs: -1 },
      { urls: ['http://localhost'] },
      { root: 'the root' },
    ])
      expect(() => program(wrong)).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }) as Error);
    const client = new DstackKms({ urls: [url], root, trustRoots, sources: { ...NO_SOURCES, collateral } });
    await expect(client.getKey('a')).rejects.toMatchObject({ code: 'NOT_THIS_PLATFORM' });
  });
});

/** A KMS on a machine of the same vendor, with another root: `ROOT_PEM`. */
async function imitatedKms(answers = {}): Promise<TestKms> {
  const app = {
    appId: new Uint8Array(20),
    composeHash: new Uint8Array(32),
    instanceId: new Uint8Array(20),
    keyProvider: null,
    storageFs: '',
  };
  const clock = (): number => Math.floor(Date.now() / 1000);
  const machine = { seed: bytes(SEED), clock, app, imageHash: new Uint8Array(32), vmConfig: null };
  const server = await startTestKms({ evidence: createDevelopmentTdx(machine), answers });
  cleanups.push(() => server.stop());
  return server;
}

it('ends its call to a silent KMS once another has given the key, so that a program can end', async () => {
  const file = (name: string): Buffer => readFileSync(join(directory, 'keys', name));
  const held: TLSSocket[] = [];
  const silent = createServer({ cert: file('rpc.crt'), key: file('rpc.key') }, (socket) =>
    held.push(socket.on('error', () => undefined).resume()),
  );
  onTestFinished(() => void silent.close());
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  const urls = [`https://localhost:${(silent.address() as AddressInfo).port}`, url];
  expect(await program({ urls }).getKey('a')).toHaveLength(32);
  await expect.poll(() => held.map(({ closed }) => closed), { timeout: 5_000 }).toEqual([true]);
}, 45_000);
