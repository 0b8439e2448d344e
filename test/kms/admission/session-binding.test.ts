import { randomBytes } from 'node:crypto';
import { beforeEach, describe, expect, it } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import type { TlsSession } from '../../../src/http/caller/tls-session.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { sessionReportData } from '../../../src/lib/crypto/session-report-data.ts';
import { SessionBindings } from '../../../src/kms/admission/session-binding.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRaClient, issueTempCa } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { machineOf, NOW, SEED, testApp } from '../../support/development-kms.ts';
import { verifyCertificate } from '../../support/attestation/certificate-evidence.ts';

const machine = machineOf(testApp('session'));
const own = machineOf(testApp('kms'));
let now = NOW;
const clock = (): number => now;
const verifier = createAttestationVerifier({ roots: developmentRoots(SEED), collateral: machine.collateral, clock });
const key = randomP256Key(randomBytes);
const caKey = randomP256Key(randomBytes);

async function connection(exporter: number): Promise<{ session: TlsSession; caller: VerifiedAttestation }> {
  const attestation = encodeAttestation(await machine.attest(certificateReportData(key.spki)));
  const ca = loadCertificateAuthority(certificatePem(issueTempCa(caKey, defaultValidity(NOW))), caKey);
  const peerCertificate = issueRaClient({ spki: key.spki, attestation, validity: defaultValidity(NOW) }, ca);
  const session = {
    peerCertificate,
    ownCertificate: () => issueTempCa(caKey, defaultValidity(NOW)),
    exporter: (_label: string, length: number) => new Uint8Array(length).fill(exporter),
  };
  return { session, caller: await verifyCertificate(peerCertificate, verifier) };
}

const proof = async (
  nonce: Uint8Array,
  exporter = 1,
  from = machine,
): Promise<Parameters<SessionBindings['bind']>[2]> => ({
  attestation: encodeAttestation(
    await from.attest(sessionReportData({ exporter: new Uint8Array(32).fill(exporter), spki: key.spki, nonce })),
  ),
  sender: 'peer',
});

const bindings = (required = true, appraisal = STRICT_POLICY): SessionBindings =>
  new SessionBindings({
    evidence: { attest: own.attest },
    verifier,
    appraisal,
    authorizer: { sevSnpTcbRequirements: async () => null },
    required,
    maxAgeSeconds: 600,
    clock,
    random: randomBytes,
  });

const NOT_BOUND = { name: 'AppraisalError', code: 'SESSION_NOT_BOUND' };
const codeOf = (act: () => void): unknown => {
  try {
    act();
    return null;
  } catch (error) {
    return (error as { code: string }).code;
  }
};

beforeEach(() => {
  now = NOW;
});

it('is not bound by another device with the same ids and measurements', async () => {
  const [{ session, caller }, sessions] = [await connection(1), bindings()];
  const platform = { ...caller.platform, ppid: new Uint8Array(16).fill(7) };
  await expect(
    sessions.bind(session, { ...caller, platform }, await proof(sessions.challenge(session))),
  ).rejects.toMatchObject({ code: 'SESSION_OTHER_MACHINE' });
});

describe('SessionBindings', () => {
  it('binds a connection for as long as evidence of it counts', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings();
    expect(codeOf(() => sessions.boundMachine(session))).toBe('SESSION_NOT_BOUND');
    expect(await sessions.bind(session, caller, await proof(sessions.challenge(session)))).toBe(600);
    expect(sessions.boundMachine(session)?.variant).toBe(caller.variant);
    expect(sessions.boundMachine(session)?.reportData, 'the fresh evidence').not.toEqual(caller.reportData);
    now += 600;
    expect(codeOf(() => sessions.boundMachine(session))).toBe('SESSION_NOT_BOUND');
    expect(bindings(false).boundMachine(session)).toBe(null);
    expect(codeOf(() => sessions.boundMachine(null))).toBe('SESSION_NOT_BOUND');
  });

  it('takes an answer once, in time, and to the last challenge only', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings();
    await expect(sessions.bind(session, caller, await proof(randomBytes(32)))).rejects.toMatchObject(NOT_BOUND);
    const late = await proof(sessions.challenge(session));
    now += 60;
    await expect(sessions.bind(session, caller, late)).rejects.toMatchObject(NOT_BOUND);
    const replaced = await proof(sessions.challenge(session));
    sessions.challenge(session);
    await expect(sessions.bind(session, caller, replaced)).rejects.toMatchObject({ code: 'REPORT_DATA_MISMATCH' });
    const good = await proof(sessions.challenge(session));
    await sessions.bind(session, caller, good);
    await expect(sessions.bind(session, caller, good)).rejects.toMatchObject(NOT_BOUND);
  });

  it('refuses evidence of another connection and of another machine', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings();
    await expect(sessions.bind(session, caller, await proof(sessions.challenge(session), 2))).rejects.toMatchObject({
      code: 'REPORT_DATA_MISMATCH',
    });
    const foreign = await proof(sessions.challenge(session), 1, machineOf(testApp('foreign')));
    await expect(sessions.bind(session, caller, foreign)).rejects.toMatchObject({
      name: 'AppraisalError',
      code: 'SESSION_OTHER_MACHINE',
    });
    expect(codeOf(() => sessions.boundMachine(session))).toBe('SESSION_NOT_BOUND');
  });

  it('takes evidence of the same machine after its application measured an event', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings();
    await machine.emitEvent?.('later', new Uint8Array([1]));
    expect(await sessions.bind(session, caller, await proof(sessions.challenge(session)))).toBe(600);
  });

  it('judges a bounded number of answers on one connection', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings();
    for (let at = 0; at < 16; at++) {
      sessions.challenge(session);
      await expect(
        sessions.bind(session, caller, { attestation: new Uint8Array([1]), sender: 'peer' }),
      ).rejects.toMatchObject({ code: 'ATTESTATION_MALFORMED' });
    }
    sessions.challenge(session);
    await expect(
      sessions.bind(session, caller, { attestation: new Uint8Array([1]), sender: 'peer' }),
    ).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' });
  });

  it('is not bound, and takes no answer, after the clock was set back', async () => {
    const [{ session, caller }, sessions] = [await connection(1), bindings(false)];
    await sessions.bind(session, caller, await proof(sessions.challenge(session)));
    const answer = await proof(sessions.challenge(session));
    now -= 1;
    expect(sessions.boundMachine(session)).toBe(null);
    await expect(sessions.bind(session, caller, answer)).rejects.toMatchObject(NOT_BOUND);
  });

  it('appraises the fresh evidence, which may be worse than that in the certificate', async () => {
    const { session, caller } = await connection(1);
    const sessions = bindings(true, { ...STRICT_POLICY, acceptedTcbStatuses: ['OutOfDate'] });
    await expect(sessions.bind(session, caller, await proof(sessions.challenge(session)))).rejects.toMatchObject({
      code: 'TCB_STATUS_NOT_ACCEPTED',
    });
  });

  it.each([
    ['UNAUTHORIZED', { peerCertificate: null }],
    ['INVALID_ARGUMENT', { ownCertificate: () => null }],
  ])('binds no connection that lacks a certificate: %s', async (code, lack) => {
    const [{ session, caller }, sessions] = [await connection(1), bindings()];
    const lacking = { ...session, ...lack };
    await expect(sessions.bind(lacking, caller, await proof(sessions.challenge(lacking)))).rejects.toMatchObject({
      code,
    });
  });

  it("proves the KMS's own key on this connection, after the client's nonce", async () => {
    const [{ session }, nonce] = [await connection(1), randomBytes(32)];
    const { stack } = decodeAttestation(await bindings().evidence(session, nonce, {}));
    expect(stack.reportData).toEqual(
      sessionReportData({ exporter: new Uint8Array(32).fill(1), spki: caKey.spki, nonce }),
    );
  });

  it('needs TLS', () => {
    expect(codeOf(() => bindings().challenge(null))).toBe('INVALID_ARGUMENT');
  });
});
