import { expect, test } from 'vitest';
import { CertificateMemory } from '../../../../src/attestation/certificate-memory.ts';
import { verifyDevice } from '../../../../src/attestation/gpu/device.ts';
import { verifyReference } from '../../../../src/attestation/gpu/reference.ts';
import { verifyCertificateStatus } from '../../../../src/lib/x509/ocsp.ts';
import { flipEach, report } from '../../../support/attestation/flips.ts';
import { gpuChain, gpuRoots, gpuVector, seconds } from '../../../support/attestation/gpu-vectors.ts';
import { unhex } from '../../../support/vectors.ts';

// No byte of anything that a verdict on a GPU rests on can be changed unnoticed. Reference measurements are long, so only
// some of their bytes are tried, unless EVERY_BYTE=1.

const [recordedReport, chain] = [gpuVector('h100-550/report.bin'), gpuVector('h100-550/chain.pem')];
const options = {
  root: gpuRoots.device,
  now: seconds('2025-08-21T12:00:00Z'),
  nonce: unhex('931d8dd0add203ac3d8b4fbde75e115278eefcdceac5b87671a748f32364dfcb'),
  memory: new CertificateMemory(),
};
const signers = { root: gpuRoots.reference, now: seconds('2025-10-24T12:00:00Z'), memory: new CertificateMemory() };
const device = (bytes: Uint8Array, pem: Uint8Array): unknown =>
  verifyDevice({ report: bytes, certificates: gpuChain(pem) }, options).claims;
const [, certificate, issuer] = verifyDevice(
  { report: recordedReport, certificates: gpuChain(chain) },
  options,
).certificates;

const LONG = process.env['EVERY_BYTE'] === '1' ? 1 : 13;

test.each<[string, Uint8Array, (bytes: Uint8Array) => unknown, number]>([
  ['report', recordedReport, (bytes) => device(bytes, chain), 1],
  ['certificates', chain, (bytes) => device(recordedReport, bytes), 1],
  [
    'reference measurements',
    gpuVector('h100-550/driver-rim.xml'),
    (bytes) => verifyReference(bytes, signers).digest,
    LONG,
  ],
  [
    'OCSP answer',
    gpuVector('h100-550/ocsp-device-1.der'),
    (bytes) => {
      if (certificate === undefined || issuer === undefined) throw new Error('no certificate to ask about');
      return verifyCertificateStatus(bytes, { certificate, issuer }, options.now).state;
    },
    1,
  ],
])(
  'a changed byte of the %s is refused',
  (what, bytes, verify, step) => {
    const outcome = flipEach(bytes, 0x01, verify, step);
    report(`GPU ${what}`, 0x01, outcome);
    expect(outcome.same).toEqual([]);
    expect(outcome.refused).toHaveLength(Math.ceil(bytes.length / step));
  },
  120_000,
);
