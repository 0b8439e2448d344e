import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { answersTo, whyNoAnswer } from '../../../src/attestation/verdict/challenge.ts';

const CHALLENGE = Buffer.from('c4d5', 'hex');

it.each([CHALLENGE, 'c4d5', 'C4D5', '0xc4d5'])(
  'tells a service that attests %j without the tag of its mistake',
  (form) => {
    expect(whyNoAnswer(CHALLENGE, Buffer.from(form).toString('hex').padEnd(128, '0'))).toContain('the raw challenge');
    expect(whyNoAnswer(CHALLENGE, hash('sha512', form))).toContain('without a tag');
    expect(whyNoAnswer(Buffer.from('c4d6', 'hex'), hash('sha512', form))).toContain('not made for this challenge');
  },
);

it('takes the binding of GPUs for an answer only where there are GPUs and their challenge', () => {
  const withGpus = { gpu_evidence: [{ evidence: '01' }] };
  expect(answersTo(new Uint8Array(32), withGpus)).toHaveLength(3);
  expect(answersTo(new Uint8Array(31), withGpus)).toHaveLength(2);
  expect(answersTo(new Uint8Array(32), {})).toHaveLength(2);
});
