import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { Code, createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../../src/attestation/wire/strip.ts';
import { type P256Key, randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { attestedCsr } from '../../../src/client/kms-cert-signer.ts';
import { issuerOf } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRaClient } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import {
  attestedIdentity,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  NOW,
  testApp,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { type ClientIdentity, TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

type Identity = NonNullable<ClientIdentity>;

const listed = testApp('listed');
const machine = machineOf(listed);
const warnings: Record<string, unknown>[] = [];
let app: KmsApp;
let port: number;

beforeAll(async () => {
  const workspace = createWorkspace();
  const apps = {
    [listed.appId.toString('hex')]: { composeHashes: [listed.composeHash.toString('hex')], allowAnyDevice: true },
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const log = { ...SILENT, warn: (fields: object) => void warnings.push({ ...fields }) };
  app = createRootedKms(configOf(workspace, { insecure_skip_self_authorization: true, onboard }), { clock, log });
  await app.start();
  port = portOf(app);
});
afterAll(() => app.stop(500));
beforeEach(() => void warnings.splice(0));

/** A certificate signed by its own key. @param attested the key that the evidence is bound to */
async function selfSigned(key: P256Key, attested = key): Promise<Identity> {
  const evidence = await machine.attest(certificateReportData(attested.spki));
  const attestation = encodeAttestation(stripForCertificate(evidence));
  const issuer = issuerOf({ organization: null, commonName: 'itself' }, key);
  const cert = certificatePem(issueRaClient({ spki: key.spki, attestation, validity: defaultValidity(NOW) }, issuer));
  return { key: p256KeyToPem(key), cert };
}

/** What an application gets from `GetTlsKey` of its guest agent: the KMS signs it for the agent. */
async function fromGuestAgent(embedQuote: boolean): Promise<Identity> {
  const key = randomP256Key(randomBytes);
  const { csr, signature } = await attestedCsr({
    key,
    subject: 'app',
    altNames: [],
    serverAuth: false,
    clientAuth: true,
    embedQuote,
    embedAppInfo: false,
    notBefore: null,
    notAfter: null,
    attest: () => machine.attest(certificateReportData(key.spki)),
  });
  const client = new TlsClient(port);
  const request = { api_version: 2, csr: hex(csr), signature: hex(signature), vm_config: '' };
  const chain = (await client.call('SignCert', request)).json()['certificate_chain'] as string[];
  client.close();
  return { key: p256KeyToPem(key), cert: chain.join('') };
}

async function getKey(identity: Identity): Promise<Record<string, unknown>> {
  const client = new TlsClient(port, identity);
  const answer = (await client.call('GetKey', { name: 'n' })).json();
  client.close();
  return answer;
}

describe('a caller is judged by the evidence in its certificate', () => {
  it('and gets the same key whoever issued that', async () => {
    const key = await getKey(await attestedIdentity(port, machine));
    expect(key).toEqual({ key: expect.stringMatching(/^[0-9a-f]{64}$/) });
    expect(await getKey(await selfSigned(randomP256Key(randomBytes)))).toEqual(key);
    expect(await getKey(await fromGuestAgent(true))).toEqual(key);
  });

  it.each([
    ['no evidence', () => fromGuestAgent(false), /No attestation provided/],
    [
      'evidence of another key',
      () => selfSigned(randomP256Key(randomBytes), randomP256Key(randomBytes)),
      /^invalid quote: report data mismatch/,
    ],
  ])('and is answered UNAUTHORIZED at every door, with one log line each: %s', async (_case, make, text) => {
    const identity = await make();
    expect(await getKey(identity)).toEqual({ code: 'UNAUTHORIZED', error: expect.stringMatching(text) });
    const options = { baseUrl: `https://localhost:${port}`, nodeOptions: { ...identity, rejectUnauthorized: false } };
    const transports = [createConnectTransport({ ...options, httpVersion: '2' }), createGrpcTransport(options)];
    for (const transport of transports)
      await expect(createClient(KMS, transport).getKey({ name: 'n' })).rejects.toMatchObject({
        code: Code.Unauthenticated,
        rawMessage: expect.stringMatching(text),
      });
    expect(warnings.filter(({ code }) => code === 'UNAUTHORIZED')).toHaveLength(3);
  });
});
