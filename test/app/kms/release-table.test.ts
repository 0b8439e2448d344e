// Every method that releases something, against every reason to refuse. A guard that methods share is tested on each.
import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect, it, onTestFinished } from 'vitest';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { KMS, ReadOnly } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { readHex } from '../../../src/lib/encoding/hex.ts';
import { deriveAuthority } from '../../../src/kms/identity/trust-domain.ts';
import { createChallenge } from '../../../src/kms/identity/challenge.ts';
import { rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { RELEASING_METHODS } from '../../../src/kms/release/release-log.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { makeClientCertificate } from '../../../src/client/temp-ca-certificate.ts';
import type { TcbVerdict } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { clock, configOf, createWorkspace, enclaveOf, machineOf, NOW, testApp } from '../../support/development-kms.ts';
import { keyDirectory } from '../../support/key-directory.ts';
import { app, nitro, nitroTpm, otherImage, tcb, tdx } from '../../support/kms/callers.ts';
import { RELEASING, type ReleasingMethod } from '../../support/kms/releasing-methods.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { openSession, sessionEvidence } from '../../support/session-client.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { openWindow } from '../../support/kms/admin-client.ts';

it('every method that records a release, or whose response has a key, a certificate or a token, has a row in the table', () => {
  const isGiven = /^(?!public_key$)(\w+_)?(keys?|tokens?|certificate(_chain)?)$/;
  const giving = [KMS, ReadOnly, Admin, Onboard].flatMap(({ name, methods }) =>
    methods
      .filter(
        (method) => method.name in RELEASING_METHODS || method.output.fields.some((one) => isGiven.test(one.name)),
      )
      .map((method) => `${name}.${method.name}`),
  );
  // The key of the temporary CA is public by design.
  expect(giving.filter((method) => !(method in RELEASING))).toEqual(['KMS.GetTempCaCert']);
});

const RELEASED = 'released';
const TOKEN = 'the token of the administrators';
const newRoot = () => generateRootKeys(randomBytes, NOW);
const [first, second] = [newRoot(), newRoot()];
const holders = await Promise.all(
  ['a', 'b'].map(async (name) => ({ name, recipient: await identityToRecipient(await generateX25519Identity()) })),
);

/** How a case differs from one in which everything is released. */
interface Case {
  readonly core?: object;
  /** The second root; by default the KMS has only one. */
  readonly second?: 'pending' | 'current';
  readonly kms?: EvidenceSource;
  /** null for a caller without evidence. */
  readonly caller?: EvidenceSource | null;
  /** Makes the evidence inside requests, if the caller does not. */
  readonly inRequests?: EvidenceSource;
  /** True to bind the session on the main port. */
  readonly bound?: boolean;
  readonly token?: string;
  /** These two change while the KMS runs. */
  readonly policy?: Partial<PolicyService>;
  readonly intelSays?: TcbVerdict['status'];
}

/** What each method answers: `RELEASED`, or a part of its refusal. `all` stands for the methods not named. */
type Answers = { readonly all: string } & Partial<Record<ReleasingMethod, string>>;

const handovers = (text: string) => ({ 'KMS.GetKmsKey': text, 'Admin.GetKmsKey': text });
const exports = (text: string) => ({ ...handovers(text), 'Admin.CreateBackup': text });
const certificates = (text: string) => ({ 'KMS.SignCert': text, 'KMS.IssueSvid': text, 'KMS.IssueJwtSvid': text });
/** A backup has no attested caller. */
const callers = (text: string) => ({ all: text, 'Admin.CreateBackup': RELEASED });
const refusing = (...operations: string[]) => ({
  policy: { refusals: Object.fromEntries(operations.map((name) => [name, 'the policy says no'])) },
});
const SELF = 'KMS is not allowed: the policy says no';
const NO = 'denied: the policy says no';
const UNBOUND = 'session is not bound';

const TABLE: readonly (readonly [string, Case, Answers])[] = [
  ['nothing is wrong', {}, { all: RELEASED }],
  [
    'the KMS may not serve',
    refusing('kms_serve'),
    { all: SELF, ...handovers(RELEASED), 'Admin.CreateBackup': 'the policy says no' },
  ],
  ['the KMS may not export', refusing('kms_export_keys'), { all: RELEASED, ...exports(SELF) }],
  [
    'the KMS may do neither, and self-authorization is off',
    { ...refusing('kms_serve', 'kms_export_keys'), core: { insecure_skip_self_authorization: true } },
    { all: RELEASED, 'Admin.CreateBackup': SELF },
  ],
  [
    "the KMS's firmware is revoked while it runs",
    { intelSays: 'Revoked', caller: nitro() },
    { all: 'KMS self authorization failed' },
  ],
  ['the policy is down', { policy: { status: 503 } }, { all: 'KMS self authorization failed' }],
  ['the policy names other roots', { policy: { rootEpochHash: '11'.repeat(32) } }, { all: 'not the registered ones' }],
  ['the caller may have no keys', refusing('app_get_key'), { all: RELEASED, 'KMS.GetKey': NO, 'KMS.GetAppKey': NO }],
  ['the caller may have no certificates', refusing('app_get_cert'), { all: RELEASED, ...certificates(NO) }],
  ['the KMS has no issuer', { core: { identity: {} } }, { all: RELEASED, 'KMS.IssueJwtSvid': 'issues no tokens' }],
  [
    'the audience is not allowed',
    { policy: { extensions: { tokenAudiences: ['db'] } } },
    { all: RELEASED, 'KMS.IssueJwtSvid': 'audience vault is not in' },
  ],
  ['the caller is no KMS', refusing('kms_import_keys'), { all: RELEASED, ...handovers(NO) }],
  ['the caller has no launch ticket', { policy: { tickets: [] } }, callers('Invalid launch ticket')],
  [
    'the caller has no evidence',
    { caller: null },
    { ...callers('No attestation provided'), ...certificates('Quote verification failed') },
  ],
  [
    "the caller's hardware is not genuine",
    { caller: tdx({ seed: new Uint8Array(32).fill(1) }) },
    callers('UNAUTHORIZED'),
  ],
  ['the caller can be debugged', { caller: tdx({ tdAttributes: readHex('0100001000000000') }) }, callers('ebug')],
  [
    "the caller's firmware is outdated",
    { intelSays: 'OutOfDate', kms: enclaveOf(testApp('kms')) },
    callers('OutOfDate'),
  ],
  ["the caller's OS image is unknown", { caller: tdx({ imageHash: otherImage }) }, callers('os image hash')],
  ["the caller's platform gets no keys", { caller: nitroTpm() }, callers('key release is not enabled')],
  ['binding is required', { core: { require_session_binding: true } }, callers(UNBOUND)],
  [
    'the session is bound to another machine than the request names',
    { bound: true, inRequests: machineOf(testApp('another')) },
    { all: RELEASED, ...certificates('another machine') },
  ],
  [
    'the admin token is wrong',
    { token: 'wrong' },
    { all: RELEASED, 'Admin.GetKmsKey': '401', 'Admin.CreateBackup': '401' },
  ],
  ['handover is off', { core: { handover: 'off' } }, { all: RELEASED, ...handovers('to nobody') }],
  [
    'the handover window is closed',
    { core: { handover: 'window' } },
    { all: RELEASED, ...handovers('an administrator') },
  ],
  ['a root is pending, and the session unbound', { second: 'pending' }, { all: RELEASED, 'KMS.GetKmsKey': UNBOUND }],
  ['the root was rotated, and the session unbound', { second: 'current' }, { all: RELEASED, 'KMS.GetKmsKey': UNBOUND }],
  ['the root was rotated, and the session bound', { second: 'current', bound: true }, { all: RELEASED }],
  [
    "the root was rotated, and the caller is the KMS's application, unbound",
    { second: 'current', kms: tdx() },
    { all: UNBOUND, 'Admin.GetKmsKey': RELEASED, 'Admin.CreateBackup': RELEASED },
  ],
  ['the same application, bound', { second: 'current', kms: tdx(), bound: true }, { all: RELEASED }],
  [
    'the caller is not allowed in the pending epoch',
    { second: 'pending', bound: true, policy: { closedRootEpoch: 1 } },
    { all: RELEASED, ...handovers('not in that epoch') },
  ],
  [
    'nothing can be recorded',
    { core: { audit: { directory: `${import.meta.filename}/audit` } } },
    { all: 'audit log cannot be written', ...exports(RELEASED) },
  ],
];

async function startKms(given: Case) {
  const [service, workspace, adminPort] = [new PolicyService(), createWorkspace(), await sparePort()];
  const roots = given.second === undefined ? [first] : [first, second];
  const rootEpoch = given.second === 'current' ? 1 : 0;
  service.rootEpoch = rootEpoch;
  service.rootEpochHash = rootEpochHash(roots.slice(0, rootEpoch + 1));
  service.nextRootEpochHash = given.second === 'pending' ? rootEpochHash(roots) : null;
  const store = keyDirectory(workspace.keys);
  const stored = { domain: 'localhost', evidence: null, info: null, earlier: roots.slice(0, -1), now: NOW };
  await store.create(await storedKeySet(roots.at(-1) ?? first, stored));
  await store.close();
  const socket = join(workspace.directory, 'admin.sock');
  const config = configOf(workspace, {
    auth_api: { type: 'webhook', webhook: { url: await service.start(), calls: 'authorize' } },
    admin: { socket, enabled: true, port: adminPort, tls: {}, auth_token: TOKEN },
    caller_evidence_max_age: 60,
    backup: { threshold: 2, holders },
    identity: { issuer: 'https://issuer.example' },
    ...given.core,
  });
  let [now, intel] = [NOW, machineOf(app).collateral];
  const kms = createKmsApp(config, {
    clock: () => now,
    evidence: given.kms ?? machineOf(testApp('kms')),
    collateral: { getCollateral: (...wanted) => intel.getCollateral(...wanted) },
  });
  onTestFinished(async () => {
    await kms.stop(0);
    service.stop();
    rmSync(workspace.directory, { recursive: true });
  });
  await kms.start();
  if (!('handover' in (given.core ?? {}))) await openWindow(workspace);
  // The KMS has judged itself before anything changes.
  const anonymous = new TlsClient(portOf(kms));
  expect((await anonymous.call('GetIdentityBundle')).status).toBe(200);
  Object.assign(service, given.policy);
  if (given.intelSays !== undefined) intel = machineOf(app, tcb(given.intelSays)).collateral;
  // Verifying threads keep collateral for a moment, so the clock moves on until one has seen the new edition.
  const aged = async (): Promise<number> => {
    now += config.callerEvidenceMaxAgeSeconds;
    return (await anonymous.call('GetIdentityBundle')).status;
  };
  if (given.intelSays === 'Revoked') await expect.poll(aged, { interval: 400, timeout: 20_000 }).not.toBe(200);
  anonymous.close();
  const challenge = createChallenge(deriveAuthority(roots[rootEpoch] ?? first, 'any').challengeKey, now);
  return { port: portOf(kms), adminPort, challenge };
}

it.each(TABLE)('%s', async (_, given, answers) => {
  const { port, adminPort, challenge } = await startKms(given);
  const { caller = tdx(), inRequests = caller, token = TOKEN } = given;
  const made = caller && (await makeClientCertificate(null, { evidence: caller, clock, random: randomBytes }));
  const identity = made && { key: made.key, cert: made.cert };
  const main = await openSession('prpc over HTTP/1.1', port, identity);
  onTestFinished(main.close);
  if (given.bound && caller && made) {
    const nonce = (await main.call('GetSessionChallenge')).bytes('nonce');
    const attestation = await sessionEvidence(caller, main.exporter, made.cert, nonce);
    expect((await main.call('BindSession', { attestation })).status).toBe(200);
  }
  const callAdmin = async (method: string, request: object) => {
    const admin = new TlsClient(adminPort, method === 'Admin.CreateBackup' ? null : identity);
    const answer = await admin.call(method, request, { authorization: `Bearer ${token}` });
    admin.close();
    return { status: answer.status, json: answer.body.length === 0 ? {} : answer.json() };
  };
  for (const [method, { request, gives }] of Object.entries(RELEASING)) {
    const message = await request({ machine: inRequests, challenge });
    const { status, json } = await (method.startsWith('Admin.') ? callAdmin : main.call)(method, message);
    const outcome = gives in json ? RELEASED : `${status} ${json['code']} ${json['error']}`;
    expect.soft(outcome, method).toContain(answers[method as ReleasingMethod] ?? answers.all);
  }
});
