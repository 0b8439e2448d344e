import { expect, test } from 'vitest';
import { CertificateMemory } from '../../../src/attestation/certificate-memory.ts';
import { verifyDevice } from '../../../src/attestation/gpu/device.ts';
import { parseDeviceChain } from '../../../src/attestation/gpu/evidence.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { flipEach } from '../../support/attestation/flips.ts';
import { publishedAbout } from '../../support/attestation/nvidia-services.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';

// No byte that a verdict on a GPU rests on can be changed unnoticed. Every 13th is tried, unless EVERY_BYTE=1.

const { evidence, roots, at: now, nonce } = sampleGpu;
const STEP = process.env['EVERY_BYTE'] === '1' ? 1 : 13;
const options = { root: roots.device, now, nonce, memory: new CertificateMemory() };
const chain = Uint8Array.from(Buffer.from(evidence.certificates.map(certificatePem).join('')));
type Case = [string, Uint8Array, (bytes: Uint8Array) => unknown];

test.each<Case>([
  ['report', evidence.report, (bytes) => verifyDevice({ ...evidence, report: bytes }, options).claims],
  [
    'certificates',
    chain,
    (bytes) =>
      verifyDevice({ ...evidence, certificates: parseDeviceChain(Buffer.from(bytes).toString('latin1')) }, options)
        .claims,
  ],
  ...publishedAbout(sampleGpu).map(([question, answer]): Case => [
    question.kind,
    answer,
    (bytes) => question.verify(bytes, now),
  ]),
])('a changed byte of a generated %s is refused', (_, bytes, verify) => {
  expect(flipEach(Uint8Array.from(bytes), 0x01, verify, STEP).refused).toHaveLength(Math.ceil(bytes.length / STEP));
});
