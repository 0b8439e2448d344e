import { allowedPlatforms } from '../../attestation/platform-rules.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { platformRulesIn } from '../shared/project/platforms.ts';
import { EXPECT, plainHex, readExpectIn } from '../shared/project/project.ts';
import type { ChainOptions } from './options.ts';

/** The commands take no file, so they know an application's rules only in its own folder. */
export function* unwrittenPlatformRules(folder: string, { appId, composeHash = [] }: ChainOptions): Iterable<string> {
  const expected = orNull(DstackError, () => readExpectIn(folder)) ?? {};
  const published = [expected.appId ?? [], expected.composeHashes ?? []].flat().map(plainHex);
  const given = [appId ?? [], composeHash].flat().map(plainHex);
  if (!given.some((value) => published.includes(value))) return;
  const platforms = allowedPlatforms(platformRulesIn(expected));
  if (platforms !== null)
    yield `${EXPECT} names ${platforms.join(', ')}, but this command neither writes nor compares platforms, so machines on every platform that the KMS serves get the keys (see "Platforms" in docs/guides/on-chain-policy.md)`;
}
