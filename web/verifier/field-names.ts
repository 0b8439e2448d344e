import type { InputNames } from '../../src/attestation/verdict/input-names.ts';

export const MORE = 'under “Expect more, or accept a finding”';
export const SOURCES = 'under “Collateral, roots and time”';

/** The page opens the section with these fields when it names one. */
export const FIELD_NAMES: InputNames = {
  code: 'it in the field of that name',
  image: 'it in “Hash of its OS image”',
  challenge: '“The challenge that you sent”',
  platform: (name) => `${name} in “Platforms”`,
  project: 'it in “Google Cloud projects”',
  'KMS root': 'it in “Root of its KMS”',
  minimum: 'it in “Minimum firmware”',
  'revocation list': `it ${SOURCES}`,
  accept: (names) => `${names.join(', ')} in “Findings to accept”`,
};
