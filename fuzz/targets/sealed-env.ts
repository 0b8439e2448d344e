import { isDeepStrictEqual } from 'node:util';
import { parseValueRule } from '../../src/lib/crypto/sealed-env/value-rule.ts';
import { decodeEnvelope } from '../../src/lib/crypto/sealed-env/envelope.ts';
import { decodeVariables, encodeVariables } from '../../src/lib/crypto/sealed-env/variables.ts';
import { parseDotenv } from '../../src/lib/encoding/dotenv.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['FORMAT_INVALID']);

/** Sealed environments, their plaintext, rules for values and `.env` files. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals,
  dictionary: ['\ufeff', 'export A=', '\r\n', '\\"', ' #', '\\u0000', '\\ud800', 'int(1..=9)', '/(a|[^b-d]){2,}/'].map(
    (text) => Buffer.from(text),
  ),
  mutators: [mutateJson],
  run: (input) =>
    anyOf(refusals, [
      () => check(decodeEnvelope(input).enc.length === 32, 'the ephemeral key has 32 bytes'),
      () => {
        // The value follows its rule after a NUL.
        const [rule = '', value = 'a1'] = Buffer.from(input).toString().split('\0');
        parseValueRule(rule)(value);
      },
      ...[decodeVariables, parseDotenv].map((read) => () => {
        const variables = read(input);
        check(isDeepStrictEqual(decodeVariables(encodeVariables(variables)), variables), 'variables survive encoding');
      }),
    ]),
};
