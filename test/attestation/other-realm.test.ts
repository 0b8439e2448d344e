import { expect, it } from 'vitest';
import type * as Library from '../../src/attestation/index.ts';
import { NOW, root } from '../support/attestation/mini-platform.ts';
import { TDX_SAMPLE } from '../support/attestation/sample-quotes.ts';
import { loadInOtherRealm } from '../support/sdk/other-realm.ts';
import { OTHER_DEMANDS } from '../support/verifier/one-check.ts';

it('the library takes the bytes, the buffers and the dates of another realm', async () => {
  const { judgeEvidence, parseExpectFile, recordedSources } =
    await loadInOtherRealm<typeof Library>('src/attestation/index.ts');
  const options = {
    at: new Date(NOW * 1000),
    sources: recordedSources(TDX_SAMPLE.collateral),
    roots: [root.der],
    accept: OTHER_DEMANDS,
  };
  const quote = Uint8Array.from(TDX_SAMPLE.quote);
  for (const evidence of [quote, Buffer.from(quote), quote.buffer])
    expect((await judgeEvidence(evidence, options)).accepted).toBe(true);
  const { refusal } = await judgeEvidence(quote, { ...options, expected: { reportData: Uint8Array.of(0xee) } });
  expect(refusal?.code).toBe('REPORT_DATA_MISMATCH');

  const composeHashes = ['ab'.repeat(32)];
  expect(parseExpectFile(Buffer.from(JSON.stringify({ version: 1, composeHashes })))).toEqual({ composeHashes });
});
