import { allowedPlatforms } from '../../attestation/platform-rules.js';
import { DstackError, orNull } from '../../lib/errors/base.js';
import { platformRulesIn } from '../shared/project/platforms.js';
import { EXPECT, plainHex, readExpectIn } from '../shared/project/project.js';
import type { ChainOptions } from './options.js';

/** The commands take no file, so they know an application's rules only in its own folder. */
export function* unwrittenPlatformRules(folder: string, { appId, composeHash = [] }: ChainOptions): Iterable<string> {
  const expected = orNull(DstackError, () => readExpectIn(folder)) ?? {};
  const published = [expected.appId ?? [], expected.composeHashes ?? []].flat().map(plainHex);
  const given = [appId ?? [], composeHash].flat().map(plainHex);
  if (!given.some((value) => published.includes(value))) return;
  const rules = platformRulesIn(expected);
  const platforms = allowedPlatforms(rules);
  if (platforms !== null)
    yield `${EXPECT} names ${platforms.join(', ')}, but this command neither writes nor compares platforms, so others may get the keys too: close their gates in the KMS (see "Platforms" in docs/guides/on-chain-policy.md)`;
  if (rules.gcpProjects !== null)
    yield `${EXPECT} names Google Cloud projects, but a contract cannot, so any customer's machine may get the keys: list them in core.gcp_projects of the KMS`;
}
