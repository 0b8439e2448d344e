import { expect, it } from 'vitest';
import { recordedGpuAnswers, recordedGpuQuestion } from '../../../src/attestation/gpu/recorded-answers.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { testGpus } from '../../support/attestation/gpu-machine.ts';
import { refusedWith } from '../../support/refused-with.ts';

const gpus = testGpus(1);
const roots = [gpus.roots.device, gpus.roots.reference];
const [reference, , status, otherStatus] = gpus.recording();
if (reference === undefined || status === undefined || otherStatus === undefined) throw new Error('no answers');

it.each([
  ['no certificates', {}],
  ['the certificates of another', otherStatus.headers],
])('a recorded OCSP answer is refused with %s', (_, headers) => {
  expect(() => recordedGpuQuestion({ ...status, headers }, roots)).toThrow(
    refusedWith('COLLATERAL_ANSWER_INVALID', 'lacks its certificates'),
  );
});

it('the certificates of a recorded OCSP answer must be signed under a trusted root', () => {
  const untrusted = refusedWith('GPU_CHAIN_ROOT_UNKNOWN', 'lead to no trusted root');
  expect(() => recordedGpuQuestion(status, [])).toThrow(untrusted);
  const chain = [...recordedGpuQuestion(status, roots).chain.slice(0, -1), gpus.roots.device];
  const headers = { 'Certificate-Chain': chain.map(certificatePem).join('') };
  expect(() => recordedGpuQuestion({ ...status, headers }, roots)).toThrow(untrusted);
});

it('recorded reference measurements must be base64', async () => {
  const answers = recordedGpuAnswers(recordingJson([{ ...reference, body: Buffer.from('{"rim":"?"}') }]));
  await expect(answers.lookUp(recordedGpuQuestion(reference, roots))).rejects.toEqual(
    refusedWith('COLLATERAL_ANSWER_INVALID', 'is not base64'),
  );
});
