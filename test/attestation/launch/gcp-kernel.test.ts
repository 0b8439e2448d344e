import { expect, it } from 'vitest';
import { gcpUkiDigest } from '../../../src/attestation/launch/gcp-kernel.js';
import { refusedAs } from '../../support/attestation/refused-as.js';

it.each([0, 31, 48])('an image hash of %i bytes names no kernel image', (length) => {
  expect(() => gcpUkiDigest('{}', 'ab'.repeat(length))).toThrow(refusedAs('IMAGE_NOT_VERIFIABLE', 'no SHA-256 digest'));
});
