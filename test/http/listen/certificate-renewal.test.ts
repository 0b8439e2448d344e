import { rmSync } from 'node:fs';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { CertificateRenewal } from '../../../src/http/listen/certificate-renewal.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { trustRoots } from '../../../src/verifier/config/trust.ts';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { NO_CERTIFICATES } from '../../../src/attestation/certificate-fetcher.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { checkKmsServer } from '../../../src/client/kms-server-trust.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { agentClient } from '../../support/bin/agent.ts';
import { createAgentDirectory } from '../../support/agent-directory.ts';
import { configOf, createWorkspace, IMAGE, NOW, SEED, testApp, type Workspace } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import type { TlsIdentity } from '../../../src/http/caller/tls-session.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const HOUR = 3_600;

let passed = 0;
/** Clock shared by the KMS, its enclave and its clients. */
const clock = (): number => NOW + passed;
let device = Promise.resolve();
/** How often the KMS has asked its device for evidence. */
let asked = 0;
let workspace: Workspace;
let kms: KmsApp;

beforeAll(async () => {
  workspace = createWorkspace();
  const enclave = createDevelopmentNitro({
    seed: SEED,
    clock,
    pcrs: developmentPcrs(IMAGE),
    appId: testApp('kms').appId,
  });
  const evidence = {
    attest: async (reportData: Uint8Array) => {
      asked++;
      return device.then(() => enclave.attest(reportData));
    },
    vmConfig: async () => '',
  };
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  kms = createRootedKms(configOf(workspace, { insecure_skip_self_authorization: true, onboard }), { clock, evidence });
  await kms.start();
});

afterAll(async () => {
  await kms.stop(500);
  rmSync(workspace.directory, { recursive: true });
});

/** The certificate presented to a new connection, DER. */
async function shownCertificate(port = portOf(kms)): Promise<Buffer> {
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false });
  await new Promise((resolve, reject) => socket.once('secureConnect', resolve).once('error', reject));
  const certificate = socket.getPeerCertificate().raw;
  socket.destroy();
  return certificate;
}

/** Verdict of a client with the KMS's clock on the certificate presented now. */
async function judged(): Promise<string> {
  const roots = trustRoots(configOf(workspace).attestation.rootCa, SILENT, true);
  const verifier = createAttestationVerifier({
    roots,
    collateral: { getCollateral: () => Promise.reject(new Error('not asked')) },
    certificates: NO_CERTIFICATES,
    amdKdsUrl: '',
    clock,
  });
  return checkKmsServer(await shownCertificate(), {
    verifier,
    appraisal: STRICT_POLICY,
    insecureAllowUnattestedKms: false,
  }).then(
    () => 'accepted',
    (error: Error) => String((error.cause as { readonly code?: string } | undefined)?.code ?? error.message),
  );
}

it('a KMS on a Nitro Enclave is accepted by new clients a day after its start, and by those that stayed connected', async () => {
  const stayed = new TlsClient(portOf(kms));
  expect((await stayed.get('/health')).status).toBe(200);
  expect(await judged()).toBe('accepted');
  passed = 24 * HOUR;
  await expect.poll(judged, { timeout: 15_000 }).toBe('accepted');
  expect((await stayed.get('/health')).status).toBe(200);
  stayed.close();
});

it('while no evidence is to be had, the old certificate is shown on', async () => {
  const before = await shownCertificate();
  device = Promise.reject(new Error('the device is away'));
  device.catch(() => undefined);
  const askedBefore = asked;
  passed += 31 * 60;
  await expect.poll(() => asked, { timeout: 15_000 }).toBeGreaterThan(askedBefore);
  expect(before.equals(await shownCertificate())).toBe(true);
  device = Promise.resolve();
  passed += 61;
  await expect.poll(async () => before.equals(await shownCertificate()), { timeout: 15_000 }).toBe(false);
});

it('/metrics says when the certificates end', async () => {
  const client = new TlsClient(portOf(kms));
  const text = (await client.get('/metrics')).body.toString();
  client.close();
  for (const name of ['rpc', 'root-ca', 'temp-ca']) {
    const end = Number(
      new RegExp(`dstack_certificate_end_timestamp_seconds\\{certificate="${name}"\\} (\\d+)`).exec(text)?.[1],
    );
    expect(end).toBeGreaterThan(clock() + 365 * 24 * HOUR);
  }
});

it('the external listener of a guest agent shows a new certificate a day later', async () => {
  const directory = createAgentDirectory();
  onTestFinished(() => directory.remove());
  const agent = createGuestAgentApp(directory.config({ external: { tls: 'ra-tls', tls_alt_names: ['localhost'] } }), {
    clock,
  });
  const { external } = await agent.start();
  onTestFinished(() => agent.stop(500));
  const port = external?.address.kind === 'tcp' ? external.address.port : 0;
  const before = await shownCertificate(port);
  expect(before.equals(await shownCertificate(port))).toBe(true);
  passed += 24 * HOUR;
  await expect.poll(async () => before.equals(await shownCertificate(port)), { timeout: 15_000 }).toBe(false);
  expect(await agentClient(directory).text('/metrics')).toMatch(
    /^dstack_certificate_end_timestamp_seconds\{certificate="external"\} \d+$/m,
  );
});

it('a certificate is renewed when Intel has published a TCB recovery, and not before', async () => {
  let recovery = 17;
  let looks = 0;
  const cert = certificatePem(await shownCertificate());
  const replaced: string[] = [];
  const listener = {
    address: { kind: 'tcp', host: '127.0.0.1', port: 1 },
    stop: async () => undefined,
    replaceIdentity: (next: TlsIdentity) => replaced.push(next.cert),
    sendClientsAway: () => undefined,
  } as const;
  const makeIdentity = async (): Promise<TlsIdentity> => ({ key: '', cert, askForCertificate: false });
  const renewal = new CertificateRenewal(listener, cert, {
    makeIdentity,
    clock,
    recovery: () => {
      looks++;
      return recovery;
    },
    log: SILENT,
  });
  onTestFinished(() => renewal.listener.stop(0));
  const first = looks;
  await expect.poll(() => looks, { timeout: 15_000 }).toBeGreaterThan(first);
  expect(replaced).toEqual([]);
  recovery = 18;
  await expect.poll(() => replaced, { timeout: 15_000 }).toEqual([cert]);
});
