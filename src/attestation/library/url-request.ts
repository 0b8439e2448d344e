import { isBytes } from '../../lib/encoding/bytes.ts';
import { withInherited } from '../../lib/encoding/json-fields.ts';
import { publicServices } from '../public-services.ts';
import { parseExpectFile } from '../verdict/expect-file.ts';
import { readExpected } from '../verdict/expected-values.ts';
import { type Get, getWith, judgeUrl } from '../verdict/judge-url.ts';
import type { Expected, Input, UrlOptions } from '../verdict/options.ts';
import type { EvidenceVerdict } from '../verdict/verdict.ts';
import { assertRecord, kindOf, usage } from './arguments.ts';
import { ifAccepted } from './judge-evidence.ts';
import { checkedExpected, checkedOptions, OPTIONS } from './judge-options.ts';

/** @param get for the application; null for `fetch` */
export type UrlVerifier = (get: Get | null) => Promise<EvidenceVerdict>;

/**
 * Reads the arguments of `verifyUrl` once, for any number of verifications.
 * @param demands further expected values
 * @throws VerifyInputError USAGE, INPUT_UNREADABLE
 */
export function urlVerifier(
  url: string | URL,
  expect: Expected | Input,
  given: UrlOptions,
  demands: Expected = {},
): UrlVerifier {
  if (typeof url !== 'string' && Object.prototype.toString.call(url) !== '[object URL]')
    throw usage(`the URL must be a text, but is ${kindOf(url)}`);
  const isFile = typeof expect === 'string' || isBytes(expect);
  const expected = isFile ? parseExpectFile(expect) : checkedExpected(expect as Expected);
  const { composeHash, osImageHash } = readExpected(expected);
  if (composeHash === null && osImageHash === null)
    throw usage('the expected values name no code: they need the compose hash, or the image of a Nitro Enclave');
  assertRecord(given as unknown, 'the options');
  if ('expected' in given) throw usage('the expected values are the second argument, and not an option');
  const { fetch = globalThis.fetch, at, ...others } = withInherited(given, ['fetch', 'at', ...OPTIONS.demanding]);
  if (typeof fetch !== 'function') throw usage(`fetch must be a function, but is ${kindOf(fetch)}`);
  const options = checkedOptions({ ...others, at: at ?? new Date(), expected: { ...expected, ...demands } });
  const address = String(url);
  return async (get) => {
    const ask = get ?? getWith(fetch);
    const { verdict } = await judgeUrl(address, ask, { sources: publicServices(fetch), ...options }, at === undefined);
    return ifAccepted(verdict);
  };
}
