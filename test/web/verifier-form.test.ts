import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Fetch } from '../../src/attestation/public-services.ts';
import type { ChosenFile, Form } from '../../web/verifier/form.ts';
import { judgeForm } from '../../web/verifier/judge-form.ts';
import { root } from '../support/packed-package.ts';

const file = (text: string): ChosenFile => ({ name: 'chosen.json', bytes: Buffer.from(text) });
const evidence = readFileSync(join(root, 'test/vectors/evidence/tdx.bin'));
const challenge = new Uint8Array(32).fill(0xab);
const source = { url: 'https://app.example.com', challenge };

/** A browser that lets the page read nothing. */
async function judged(form: Partial<Form>) {
  const requested: string[] = [];
  const fetch: Fetch = async (url) => {
    requested.push(url);
    throw new TypeError('Failed to fetch');
  };
  return { ...(await judgeForm({ source, ...form }, { fetch, now: new Date() })), requested };
}

test.each<readonly [Partial<Form>, string]>([
  [{ source: { url: 'app.example.com', challenge } }, 'not a URL that begins with https://'],
  [{ source: { url: 'javascript:alert(1)', challenge } }, 'not a URL that begins with https://'],
  [{ source: { evidence: new Uint8Array() } }, 'Choose a file'],
  [{ source: { evidence, challenge: 'xyz' } }, 'challenge'],
  [{ expect: file('<html>') }, 'chosen.json'],
  [{ expect: file(`{"version":1,"osImages":["${'44'.repeat(32)}"]}`), osImage: 'xyz' }, 'osImageHash'],
  [{ osImage: 'xyz' }, 'osImageHash'],
  [{ collateral: file('{"no":1}') }, 'collateral'],
  [{ measurements: file('[1]') }, 'known images'],
  [{ snpMinimum: file('{}') }, 'sevSnpTcbRequirements'],
  [{ roots: [file('no certificate')] }, 'root 1'],
  [{ gpus: '2x' }, 'number of GPUs'],
  [{ accept: 'outofdate' }, '"outofdate"'],
  [{ platforms: 'gcp' }, 'platforms'],
  [{ gcpProjects: 'my-project' }, 'gcpProjects'],
  [{ kmsRoots: 'ab' }, 'kmsRoots'],
  [{ minTcbEvaluation: '1e1' }, "Intel's ratings"],
  [{ at: 'tomorrow' }, 'time to judge at'],
])('a wrong field is named before anything is requested: %#', async (form, summary) => {
  expect(await judged(form)).toMatchObject({
    headline: 'No verdict: check what you entered',
    summary: expect.stringContaining(summary),
    requestByHand: null,
    requested: [],
  });
});

test('the request by hand has the challenge that the page remembers, and asks for GPUs if they are expected', async () => {
  const url = `https://app.example.com/attestation?challenge=${'ab'.repeat(32)}`;
  expect(await judged({})).toMatchObject({ verdict: null, requestByHand: url });
  expect(await judged({ gpus: '2' })).toMatchObject({ verdict: null, requestByHand: `${url}&gpus=true` });
});
