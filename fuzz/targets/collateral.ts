import { parseCollateralJson } from '../../src/attestation/dcap/collateral-format.ts';
import { parseQeIdentity } from '../../src/attestation/dcap/qe-identity.ts';
import { parseTcbInfo } from '../../src/attestation/dcap/tcb-info.ts';
import { parseRecording, recordingJson } from '../../src/attestation/recording.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['COLLATERAL_ANSWER_INVALID', 'TCB_INFO_MALFORMED', 'QE_IDENTITY_MALFORMED']);

/**
 * Collateral for Intel's quotes: the complete object, its two signed documents, and recorded answers of collateral
 * services.
 */
export const target: Target = {
  maxLength: 1 << 16,
  refusals,
  dictionary: ['"UpToDate"', '"Revoked"', '"2025-01-01T00:00:00Z"', '"tcbLevels":[]', '"id":"TDX"', '1e400', '-0'].map(
    (text) => Buffer.from(text),
  ),
  mutators: [mutateJson],
  run: (input) => {
    const text = textOf(input);
    anyOf(refusals, [
      () => void parseCollateralJson(text),
      () => void parseTcbInfo(text),
      () => void parseQeIdentity(text),
      () => {
        const written = recordingJson(parseRecording(text));
        check(recordingJson(parseRecording(written)) === written, 'the recording stays the same');
      },
    ]);
  },
};
