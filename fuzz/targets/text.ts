import { isDeepStrictEqual } from 'node:util';
import { readToml } from '../../src/lib/config/toml.ts';
import { readHex } from '../../src/lib/encoding/hex.ts';
import { readHost } from '../../src/lib/encoding/host.ts';
import { readJson, reportRepeats } from '../../src/lib/encoding/json.ts';
import { parseBoundedJson } from '../../src/lib/encoding/json-limits.ts';
import { jsonMemberText } from '../../src/lib/encoding/json-member.ts';
import { unwrapResponse } from '../../src/lib/encoding/saved-response.ts';
import { decodeText } from '../../src/lib/encoding/text.ts';
import { readTime } from '../../src/lib/encoding/time.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['FORMAT_INVALID']);
const ignore = (): void => {};

function checkMembers(json: string): void {
  let members: [string, unknown][];
  try {
    members = Object.entries(parseBoundedJson(json) as object);
  } catch {
    return;
  }
  for (const [key, value] of members.slice(0, 8)) {
    const text = jsonMemberText(json, key);
    check(text === null || isDeepStrictEqual(JSON.parse(text), value), "a member's own text has its value");
  }
}

/** The readers of files and values that people write. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals,
  dictionary: ['\ufeff', 'HTTP/1.1 200\r\n\r\n', '"a":1,', '[core]\n', '\\u', '+09:00', '0x', '::'].map((text) =>
    Buffer.from(text),
  ),
  mutators: [mutateJson],
  run: (input) => {
    const { status, body } = unwrapResponse(input);
    check(status !== null || body.length === input.length, 'input without a head stays whole');
    checkMembers(textOf(body));
    anyOf(refusals, [
      () => void readJson(body, reportRepeats(ignore)),
      () => void readToml(decodeText(body)),
      () => check(Number.isFinite(readTime(textOf(body)).getTime()), 'a time is valid'),
      () => void readHost(textOf(body)),
      () => void readHex(textOf(body)),
    ]);
  },
};
