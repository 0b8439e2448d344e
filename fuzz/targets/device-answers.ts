import { decodeAttestationAnswer, decodeBufferedAttestationAnswer } from '../../src/attester/nsm-answer.ts';
import { decodeQuoteResponse, parseQgsPort } from '../../src/attester/qgs-message.ts';
import { anyOf, checkBounded, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['DEVICE_FAILED']);
const MAX_PORT = 0xffff_ffff;

/** Answers of the quote generation service and of the NSM, and the configuration that names the service's port. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals,
  dictionary: [
    Uint8Array.of(1, 0, 0, 0),
    Uint8Array.of(0, 4, 0, 0),
    Buffer.from('port = 4050\n'),
    Uint8Array.of(0xa1, 0x6b),
    Uint8Array.of(0xff, 0xff, 0xff, 0xff),
  ],
  mutators: [],
  run: (input) => {
    const port = parseQgsPort(textOf(input));
    check(Number.isInteger(port) && port >= 0 && port <= MAX_PORT, 'a port is an unsigned number of 32 bits');
    anyOf(refusals, [
      () => checkBounded([decodeQuoteResponse(input)], input),
      () => checkBounded([decodeAttestationAnswer(input)], input),
      () => checkBounded([decodeBufferedAttestationAnswer(input)], input),
    ]);
  },
};
