import { expect, it } from 'vitest';
import { MAX_PUBLISHED_BYTES } from '../../src/attestation/certificate-fetcher.ts';
import { MAX_RECORDING_LENGTH, recordingJson } from '../../src/attestation/recording.ts';
import { recordedSources } from '../../src/attestation/sources.ts';
import { refusedWith } from '../support/refused-with.ts';

it.each([
  [404, 1, 'COLLATERAL_UNAVAILABLE', 'has status 404'],
  [200, MAX_PUBLISHED_BYTES.certificate + 1, 'COLLATERAL_ANSWER_INVALID', 'is larger than'],
])('a recorded certificate with status %i and length %i is refused', async (status, length, code, text) => {
  const url = 'http://certificates.invalid/ca';
  const { certificates } = recordedSources(recordingJson([{ url, status, headers: {}, body: new Uint8Array(length) }]));
  await expect(certificates.fetch(url, 'certificate')).rejects.toEqual(refusedWith(code, text));
});

it.each(['["…"]', '{"version":1,"answers":["…"]}'])('a recording %s that is too long is told its limit', (form) => {
  expect(() => recordedSources(form.replace('…', 'A'.repeat(MAX_RECORDING_LENGTH)))).toThrow(
    refusedWith('COLLATERAL_ANSWER_INVALID', `at most ${MAX_RECORDING_LENGTH}`),
  );
});
