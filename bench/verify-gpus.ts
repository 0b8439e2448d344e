import { type KeyObject, verify } from 'node:crypto';
import { parseGpuBundle } from '../src/attestation/gpu/evidence.js';
import { parseReport } from '../src/attestation/gpu/report.js';
import { judgeGpus, verifyGpus } from '../src/attestation/gpu/verify.js';
import { createDevelopmentGpus } from '../src/simulator/gpu/gpus.js';
import { parseCertificate } from '../src/lib/x509/certificate.js';
import { publicKeyOf } from '../src/lib/x509/path.js';
import { medians } from './median.js';

/** A verdict on a machine with 8 GPUs, of which everything that their maker publishes is at hand. */
export async function gpus(): Promise<string[]> {
  const now = 1_800_000_000;
  const nonce = new Uint8Array(32);
  const machine = createDevelopmentGpus({ seed: new Uint8Array(32), count: 8, clock: () => now });
  const evidence = parseGpuBundle(machine.collect(nonce));
  const options = { now, nonce, roots: machine.roots, expectedGpus: 8 };
  const answers = new Map<string, Uint8Array>();
  await judgeGpus(evidence, {
    ...options,
    answers: {
      async lookUp(question) {
        const answer = await machine.answers.lookUp(question);
        answers.set(question.key, answer);
        return answer;
      },
    },
  });
  const judge = (memory: object): void => {
    const { verified } = verifyGpus(evidence, { ...options, memory, answer: ({ key }) => answers.get(key) ?? null });
    if (!verified) throw new Error('not verified');
  };
  const known = {};
  judge(known);

  const [first] = evidence;
  const [leaf] = first?.certificates ?? [];
  if (first === undefined || leaf === undefined) throw new Error('no GPU');
  const key = publicKeyOf(parseCertificate(leaf)) as KeyObject;
  const { signed, signature } = parseReport(first.report);
  const one = (): unknown => verify('sha384', signed, { key, dsaEncoding: 'ieee-p1363' }, signature);
  const { ms, ratio } = medians({
    one: { prepare: () => null, work: one },
    known: { prepare: () => known, work: judge, inARow: 2 },
    cold: { prepare: () => ({}), work: judge, inARow: 2 },
  });
  return [
    '8 GPUs of one machine; median milliseconds of CPU',
    `  signature of one report                                ${ms.one.toFixed(3)}`,
    `  verdict, all certificates and answers known            ${ms.known.toFixed(3)}   ${ratio('known', 'one').toFixed(1)} signatures; 8 are of the reports`,
    `  verdict, nothing known but the roots                   ${ms.cold.toFixed(3)}   ${ratio('cold', 'one').toFixed(1)} signatures`,
  ];
}
