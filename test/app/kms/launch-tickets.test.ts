import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { signCsr } from '../../../src/lib/x509/csr.ts';
import { everyPlatform } from '../../support/any-platform.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  testApp,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import type { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

/** The ticket of notes/epochs.md section 10, and its hash there. */
const TICKET = 't'.repeat(32);
const HASH = '8185a84114cfd5c0fb70e2233dee133cfa6467b58537ece8b27137828baabecc';

const app = testApp('needs a ticket');
const machine = machineOf(app);
const key = new P256Key(new Uint8Array(32).fill(5));
let kms: KmsApp;
let client: TlsClient;
/** Requests that release something to the application. */
let requests: Readonly<Record<string, object>>;

beforeAll(async () => {
  const workspace = createWorkspace();
  const entry = { composeHashes: [app.composeHash.toString('hex')], allowAnyDevice: true, launchTickets: [HASH] };
  const apps = { [app.appId.toString('hex')]: entry };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
  kms = createRootedKms(configOf(workspace, everyPlatform(workspace)), { clock });
  await kms.start();
  client = await attestedClient(portOf(kms), machine);
  const config = {
    organization: null,
    subject: 'a',
    subjectAltNames: [],
    serverAuth: true,
    clientAuth: false,
    withAttestation: false,
    withAppInfo: false,
    notBefore: null,
    notAfter: null,
  };
  const evidence = encodeAttestation(await machine.attest(certificateReportData(key.spki)));
  const { csr, signature } = signCsr(key, config, evidence);
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  requests = {
    SignCert: { api_version: 2, csr: hex(csr), signature: hex(signature) },
    GetAppKey: { api_version: 1 },
    GetKey: { name: 'a' },
  };
});

afterAll(async () => {
  client.close();
  await kms.stop(500);
});

describe.each(['SignCert', 'GetAppKey', 'GetKey'])('%s of an application whose policy asks for a ticket', (method) => {
  const ask = async (ticket: object): Promise<Record<string, unknown>> =>
    (await client.call(method, { ...requests[method], ...ticket })).json();

  it('answers whoever presents the ticket', async () => {
    expect(await ask({ launch_ticket: TICKET })).not.toHaveProperty('error');
  });

  it('says what is wrong to everybody else', async () => {
    expect(await ask({})).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringContaining('Invalid launch ticket: no launch ticket was presented') as string,
    });
    expect(await ask({ launch_ticket: 'x'.repeat(32) })).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringMatching(/Invalid launch ticket$/) as string,
    });
    for (const launch_ticket of ['short', ` ${TICKET}`, 't'.repeat(1025)])
      expect(await ask({ launch_ticket })).toMatchObject({ code: 'INVALID_ARGUMENT' });
  });
});
