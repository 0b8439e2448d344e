import { createHash, randomBytes } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { AppKeyDeriver } from '../../../src/kms/keys/derive-app-keys.ts';
import { loadRootKeys } from '../../../src/kms/keys/load-root-keys.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { type CsrConfig, signCsr } from '../../../src/lib/x509/csr.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import { issueAppLeaf } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { storedKeys } from '../../support/key-directory.ts';
import {
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  NOW,
  testApp,
  type Workspace,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { type HttpAnswer, TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const app = testApp('certified');
const machine = machineOf(app);
const lines: { readonly fields: Record<string, unknown>; readonly message: string }[] = [];
const note = (fields: object, message: string): void =>
  void lines.push({ fields: fields as Record<string, unknown>, message });
const TEN_YEARS = 3650 * 86_400;

let workspace: Workspace;
let kms: KmsApp;
let client: TlsClient;

beforeAll(async () => {
  workspace = createWorkspace();
  const apps = {
    [app.appId.toString('hex')]: { composeHashes: [app.composeHash.toString('hex')], allowAnyDevice: true },
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const reserved = ['xn--kms-dma.example', '10.0.0.5', '2001:db8::5'];
  const audit = { peers: ['https://127.0.0.9:1'] };
  const config = configOf(workspace, {
    insecure_skip_self_authorization: true,
    onboard,
    audit,
    reserved_names: reserved,
  });
  kms = createRootedKms(
    { ...config, rpc: { ...config.rpc, altNames: ['kms.example.com'] } },
    {
      clock,
      log: { info: note, warn: note, error: note },
    },
  );
  await kms.start();
  client = new TlsClient(portOf(kms));
});

afterAll(async () => {
  client.close();
  await kms.stop(500);
  rmSync(workspace.directory, { recursive: true });
});

const key = randomP256Key(randomBytes);

async function sign(wanted: Partial<CsrConfig>, evidence?: Uint8Array): Promise<HttpAnswer> {
  const usual = {
    organization: null,
    subject: '',
    subjectAltNames: [],
    serverAuth: true,
    clientAuth: false,
    withAttestation: false,
    withAppInfo: false,
    notBefore: null,
    notAfter: null,
  };
  const { csr, signature } = signCsr(
    key,
    { ...usual, ...wanted },
    evidence ?? encodeAttestation(await machine.attest(certificateReportData(key.spki))),
  );
  return client.call('SignCert', {
    api_version: 2,
    csr: Buffer.from(csr).toString('hex'),
    signature: Buffer.from(signature).toString('hex'),
  });
}

async function chainOf(wanted: Partial<CsrConfig>): Promise<readonly string[]> {
  const answer = await sign(wanted);
  expect(answer.json()).toHaveProperty('certificate_chain');
  return answer.json()['certificate_chain'] as string[];
}

function parsed(pem = ''): ReturnType<typeof parseCertificate> {
  return parseCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array());
}

describe('names in certificates of applications', () => {
  const hosts = [
    'localhost',
    'LocalHost',
    'kms.example.com',
    'KMS.Example.Com',
    '*.example.com',
    'xn--kms-dma.example',
  ];
  const addresses = ['127.0.0.9', '10.0.0.5', '::ffff:10.0.0.5', '::ffff:a00:5', '2001:db8::5', '2001:DB8:0:0::5'];
  it.each([...hosts, ...addresses])(
    '%s is of the KMS: no application gets it, neither as a further name nor as the subject',
    async (name) => {
      for (const wanted of [{ subjectAltNames: ['app.example.com', name] }, { subject: name }]) {
        const answer = await sign(wanted);
        expect(answer.status).toBe(400);
        expect(answer.json()).toMatchObject({
          code: 'INVALID_ARGUMENT',
          error: expect.stringContaining('is a name of the KMS'),
        });
      }
    },
  );

  it.each([
    'kms.example.com.',
    'localhost.',
    'kmsé.example',
    '*.EXAMPLE',
    'ｋms.example.com',
    'kms\u00ad.example.com',
    ' 10.0.0.5 ',
  ])('%j as the subject is the KMS to somebody', async (subject) => {
    expect((await sign({ subject })).json()).toMatchObject({
      code: 'INVALID_ARGUMENT',
      error: expect.stringContaining('is a name of the KMS'),
    });
  });

  it.each([
    '',
    '*',
    '*.',
    'a\0b',
    'a b',
    'a..b',
    'a.*.b',
    'k*.example.com',
    '-a',
    'a-',
    'a.b.',
    '127.0.0.1.',
    '1.2.3',
    'a:443',
    'https://a',
    `${'a'.repeat(64)}.b`,
    `${'a.'.repeat(127)}b`,
  ])('%j is no name', async (name) => {
    expect((await sign({ subjectAltNames: [name] })).json()).toMatchObject({
      code: 'INVALID_ARGUMENT',
      error: expect.stringContaining('neither a host name nor an IP address'),
    });
  });

  it.each(['*', 'k*.example.com', 'a\0b', 'a\nb'])('%j is no subject', async (subject) => {
    expect((await sign({ subject })).json()).toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  it('what gateways and agents ask for is signed as asked', async () => {
    const names = [
      'app.example.com',
      '*.app.example.com',
      'example.com',
      'my_service',
      'app.localhost',
      'a.kms.example.com',
      '127.0.0.1',
      '10.0.0.6',
      '::1',
    ];
    for (const subject of ['', 'dstack-gateway', 'My app, 1 (test)', '*.app.example.com'])
      expect(await chainOf({ subject, subjectAltNames: names })).toHaveLength(3);
  });
});

describe('evidence in a request', () => {
  /** Evidence of the machine with a boot log of `count` events. The events are not bound to any register here. */
  const withEvents = async (count: number, payload: number, wire: Attestation['wire'] = 'v0'): Promise<Uint8Array> => {
    const genuine = await machine.attest(certificateReportData(key.spki));
    if (genuine.platform.kind !== 'tdx') throw new Error('not TDX');
    const event = {
      imr: 0,
      eventType: 1,
      digest: new Uint8Array(48),
      event: 'x',
      eventPayload: new Uint8Array(payload),
      version: 1,
      preimage: null,
    } as const;
    return encodeAttestation({
      ...genuine,
      wire,
      platform: { ...genuine.platform, eventLog: Array.from({ length: count }, () => event) },
    });
  };

  it('of 512 KiB and 1,024 events is judged', async () => {
    const large = await withEvents(1024, 400);
    expect(large.length).toBeGreaterThan(450 * 1024);
    expect((await sign({}, large)).status).toBe(200);
  });

  it('of more is refused, and the limit named', async () => {
    expect((await sign({}, await withEvents(10, 52_600))).json()).toMatchObject({
      code: 'INVALID_ARGUMENT',
      error: expect.stringMatching(/attestation of \d+ bytes, at most 524288/),
    });
    for (const wire of ['v0', 'v1'] as const) {
      expect((await sign({}, await withEvents(1025, 0, wire))).json()).toMatchObject({
        code: 'UNAUTHORIZED',
        error: expect.stringMatching(/(at most|more than) 1024/),
      });
    }
  });
});

describe('the time a certificate is good for', () => {
  it('ends when asked, and with the CA at the latest', async () => {
    const end = async (notAfter: bigint): Promise<number> => parsed((await chainOf({ notAfter }))[0]).notAfter;
    expect(await end(BigInt(NOW + 60))).toBe(NOW + 60);
    expect(await end(253_402_300_799n)).toBe(NOW + TEN_YEARS);
  });

  it('is not over before it begins', async () => {
    const refused = { code: 'INVALID_ARGUMENT' };
    expect((await sign({ notAfter: BigInt(NOW) })).json()).toMatchObject({ ...refused, error: 'not_after has passed' });
    expect((await sign({ notBefore: BigInt(NOW + 60), notAfter: BigInt(NOW + 60) })).json()).toMatchObject(refused);
    expect((await sign({ notBefore: BigInt(NOW + TEN_YEARS) })).json()).toMatchObject(refused);
  });
});

it('every certificate is in the log: whose, for which names and key, and until when', async () => {
  lines.length = 0;
  const names = Array.from({ length: 40 }, (_, i) => `n${i}.example.com`);
  const [leaf] = await chainOf({
    subject: 'a\u202eb',
    subjectAltNames: names,
    clientAuth: true,
    notAfter: BigInt(NOW + 60),
  });
  const signed = lines.filter(({ message }) => message === 'certificate signed').map(({ fields }) => fields);
  expect(signed.map((fields) => fields['names'])).toEqual([names.slice(0, 32), names.slice(32)]);
  expect(signed[0]).toMatchObject({
    appId: app.appId.toString('hex'),
    instanceId: '10'.repeat(20),
    subject: 'a\\u202eb',
    usages: ['serverAuth', 'clientAuth'],
    publicKey: createHash('sha256').update(key.spki).digest('hex'),
    serial: Buffer.from(parsed(leaf).serial).toString('hex'),
    notAfter: new Date((NOW + 60) * 1000).toISOString(),
  });
});

it('a certificate for a name of the KMS would not be believed under the CA of an application', async () => {
  const keys = loadRootKeys(await storedKeys(workspace.keys));
  const caKey = new AppKeyDeriver(keys).appCa(app.appId, 0);
  const accepted = async (name: string): Promise<string> => {
    const [, appCa = '', root = ''] = await chainOf({ subjectAltNames: ['app.example.com'] });
    const leaf = {
      subject: { organization: null, commonName: '' },
      spki: key.spki,
      subjectAltNames: [name],
      serverAuth: true,
      clientAuth: false,
      appId: app.appId,
      appInfo: null,
      attestation: null,
      validity: defaultValidity(NOW),
    };
    const server = createServer({
      key: p256KeyToPem(key),
      cert: certificatePem(issueAppLeaf(leaf, loadCertificateAuthority(appCa, caKey))) + appCa,
    }).listen(0, '127.0.0.1');
    server.on('tlsClientError', () => undefined);
    await new Promise((resolve) => server.once('listening', resolve));
    const outcome = await new Promise<string>((resolve) => {
      const socket = connect(
        { host: '127.0.0.1', port: (server.address() as AddressInfo).port, servername: name, ca: root },
        () => resolve('accepted'),
      );
      socket.once('error', (error) => resolve(error.message)).once('secureConnect', () => socket.destroy());
    });
    server.close();
    return outcome;
  };
  expect(await accepted('app.example.com')).toBe('accepted');
  expect(await accepted('localhost')).toBe('excluded subtree violation');
  expect(await accepted('kms.example.com')).toBe('excluded subtree violation');
});
