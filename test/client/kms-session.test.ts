import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { ANY_MEASUREMENT, STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { vendorRoots } from '../../src/attestation/roots/vendor-roots.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { checkAttestedKms } from '../../src/client/kms-server-trust.ts';
import { bindKmsSession, type KmsSession } from '../../src/client/kms-session.ts';
import { raTlsConnect, type RaTlsTarget } from '../../src/client/ra-tls-connect.ts';
import { SESSION_EXPORTER, sessionReportData } from '../../src/lib/crypto/session-report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { JsonFields } from '../../src/lib/encoding/json-fields.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { clock, IMAGE, machineOf, testApp } from '../support/development-kms.ts';
import { startTestKms } from '../support/test-kms.ts';
import { refusedWith } from '../support/refused-with.ts';

const machine = machineOf(testApp('kms'));
const verifier = createAttestationVerifier({
  roots: { ...vendorRoots(), tdx: machine.root },
  collateral: machine.collateral,
  clock,
});
const options = { evidence: machine, verifier, appraisal: STRICT_POLICY, random: randomBytes };

async function newTarget(): Promise<RaTlsTarget> {
  const kms = await startTestKms({ evidence: machine });
  onTestFinished(kms.stop);
  return {
    host: '127.0.0.1',
    port: Number(new URL(kms.url).port),
    trust: { rootPem: null, check: (certificate) => checkAttestedKms(certificate, options) },
    client: null,
    connectTimeoutMs: 30_000,
    signal: new AbortController().signal,
  };
}

/** A connection to the KMS of `machine`, on which `prover` makes the fresh evidence. */
async function sessionProvedBy(prover: typeof machine): Promise<KmsSession> {
  const target = await newTarget();
  const { socket, server } = await raTlsConnect(target);
  onTestFinished(() => void socket.destroy());
  const exporter = socket.exportKeyingMaterial(SESSION_EXPORTER.length, SESSION_EXPORTER.label, Buffer.alloc(0));
  const { spki } = parseCertificate(socket.getPeerCertificate().raw);
  const call: KmsSession['call'] = async (_, body) => {
    const nonce = Buffer.from(String(Reflect.get(body, 'nonce')), 'hex');
    const attestation = hex(encodeAttestation(await prover.attest(sessionReportData({ exporter, spki, nonce }))));
    return new JsonFields({ attestation }, 'answer', (detail) => new Error(detail));
  };
  return { socket, server, clientSpki: null, call, callUnproved: call, signal: target.signal };
}

it('takes the proof of a session only from the machine in the certificate', async () => {
  await bindKmsSession(await sessionProvedBy(machine), options);
  await expect(bindKmsSession(await sessionProvedBy(machineOf(testApp('other'))), options)).rejects.toEqual(
    refusedWith('KMS_NOT_TRUSTED', 'of another machine than that in the certificate'),
  );
});

it.each([
  ['has evidence of the same machine', {}],
  ['has no evidence to compare', { server: null }],
])('appraises the proof of a session where the certificate %s', async (_, certificate) => {
  const session = { ...(await sessionProvedBy(machine)), ...certificate };
  const bindToImage = (image: Uint8Array): Promise<void> => {
    const measurements = { ...ANY_MEASUREMENT, osImageHash: [hex(image)] };
    return bindKmsSession(session, { ...options, appraisal: { ...STRICT_POLICY, measurements } });
  };
  await bindToImage(IMAGE);
  await expect(bindToImage(randomBytes(32))).rejects.toMatchObject({
    code: 'KMS_NOT_TRUSTED',
    cause: { code: 'MEASUREMENT_NOT_LISTED' },
  });
});

it('has no session on a connection that ended while the certificate was judged', async () => {
  const target = await newTarget();
  const transport = connect(target.port, target.host);
  await once(transport, 'connect');
  const check = () => once(transport.destroy(), 'close').then(() => null);
  await expect(
    raTlsConnect({ ...target, openTransport: async () => transport, trust: { rootPem: null, check } }),
  ).rejects.toEqual(refusedWith('KMS_UNREACHABLE', 'closed the connection'));
});
