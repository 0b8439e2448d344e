import type { InputNames } from '../../src/attestation/verdict/input-names.js';

export const MORE = 'under “Expect more, or accept a finding”';
export const SOURCES = 'under “Collateral, roots and time”';

export const FIELD_NAMES: InputNames = {
  code: `it in “Its expect.json”, or in “Its app-compose.json” ${MORE}`,
  image: `it in “Hash of its OS image” ${MORE}`,
  challenge: '“The challenge that you sent”',
  platform: (name) => `“${name}” in “Platforms” ${MORE}`,
  project: `it in “Google Cloud projects” ${MORE}`,
  'KMS root': `it in “Root of its KMS” ${MORE}`,
  minimum: `it in “Minimum firmware” ${MORE}`,
  'revocation list': `it in “AMD's certificates” ${SOURCES}`,
  accept: (names) => `“${names.join(', ')}” in “Findings to accept” ${MORE}`,
};
