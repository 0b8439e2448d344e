import { expect, it } from 'vitest';
import { gcpUkiDigest } from '../../../src/attestation/launch/gcp-kernel.ts';
import { refusedWith } from '../../support/refused-with.ts';

it.each([0, 31, 48])('an image hash of %i bytes names no kernel image', (length) => {
  expect(() => gcpUkiDigest('{}', 'ab'.repeat(length))).toThrow(
    refusedWith('IMAGE_NOT_VERIFIABLE', 'no SHA-256 digest'),
  );
});
