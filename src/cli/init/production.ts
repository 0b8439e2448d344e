// Files for production describe no machine whose code the host can choose (docs/reference/application-settings.md).
import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import { unmeasuredCodeOf } from '../shared/compose/warnings/all.ts';
import { listed, type UnmeasuredCode } from '../shared/compose/warnings/application.ts';
import type { Members, Previous } from '../shared/project/manifest.ts';
import { EXPECT } from '../shared/project/project.ts';
import { SETTINGS } from '../shared/project/settings.ts';
import { applyWaivers, waiverOf } from './waivers.ts';

const MAX_SHOWN = 50;

type Pins = { readonly [Key in 'osImages' | 'platforms' | 'gcpProjects']?: ExpectFile[Key] | undefined };

/**
 * Names all faults at once, so that the second try succeeds.
 * @param members of the next `app-compose.json`
 * @param waivers the entries of `insecure_unmeasured`
 * @param previous the previous version, if `init` has accepted it for production
 * @throws CommandError REFUSED
 */
export function checkProduction(
  compose: ComposeSource,
  members: Members,
  expected: Pins,
  waivers: readonly string[],
  previous: Previous | null,
): void {
  const found = unmeasuredCodeOf(compose, members);
  const earlier = waivers.length > 0 && previous?.compose ? unmeasuredCodeOf(previous.compose, previous.members) : [];
  const { refused, unused } = applyWaivers(waivers, found, earlier);
  const faults = [...missingPins(members, expected), ...new Set(refused.map(described))];
  if (unused.length > 0)
    faults.push(`insecure_unmeasured lists ${listed(unused)}, which names no finding: correct it or take it out`);
  if (faults.length === 0) return;

  const lines = ['for production, these faults would let the host choose code; nothing was written'];
  lines.push(...faults.slice(0, MAX_SHOWN).map((fault) => `  ${fault}`));
  if (faults.length > MAX_SHOWN) lines.push(`  and ${faults.length - MAX_SHOWN} more`);
  if (refused.some(({ lacksDigest }) => lacksDigest)) lines.push(FIND_DIGEST);
  if (refused.length > 0) {
    const list = [...new Set(found.map(waiverOf))].slice(0, MAX_SHOWN).map((entry) => JSON.stringify(entry));
    lines.push(
      `Fix each place, as "Unmeasured code" in docs/reference/application-settings.md says. To accept unmeasured code instead, list each finding at the top of ${SETTINGS}:`,
      `  insecure_unmeasured = [${list.join(', ')}]`,
    );
  }
  throw new CommandError('REFUSED', lines.join('\n'));
}

const FIND_DIGEST =
  "To get an image's name with its digest, run `docker pull <image>` and then `docker inspect --format '{{index .RepoDigests 0}}' <image>`.";

const described = ({ place, subject, cause }: UnmeasuredCode): string =>
  `${place}: ${cause}${subject === undefined || cause.includes(subject) ? '' : ` (${subject})`}`;

function* missingPins(members: Members, expected: Pins): Iterable<string> {
  const settings = `under [production] in ${SETTINGS}`;
  if (members['key_provider'] === 'local' && !members['key_provider_id'])
    yield `key_provider = "local" names no provider, so the host can supply one whose keys it knows: add key_provider_id = "<its MRENCLAVE>" to ${SETTINGS}`;
  if (expected.osImages === undefined)
    yield `${EXPECT} would name no OS image, and another OS can claim any application: add --os-image, or os_images ${settings}`;
  if (expected.platforms?.includes('gcp-tdx') === true && expected.gcpProjects === undefined)
    yield `${EXPECT} would name no Google Cloud project, and any customer's machine can claim any application: add gcp_projects = ["<project number>"] ${settings}`;
}
