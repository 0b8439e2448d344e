// Files for production describe no machine whose code the host can choose (docs/reference/application-settings.md).
import type { ExpectFile } from '../../attestation/verdict/expect-file.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { ComposeSource } from '../shared/compose/docker-compose.js';
import { unmeasuredCodeOf } from '../shared/compose/warnings/all.js';
import { listed } from '../shared/compose/warnings/application.js';
import type { Members } from '../shared/project/manifest.js';
import { EXPECT } from '../shared/project/project.js';
import { SETTINGS } from '../shared/project/settings.js';

const MAX_SHOWN = 50;

type Pins = { readonly [Key in 'osImages' | 'platforms' | 'gcpProjects']?: ExpectFile[Key] | undefined };

/**
 * Names all faults at once, so that the second try succeeds.
 * @param members of the next `app-compose.json`
 * @param accepted the places in `insecure_unmeasured`
 * @throws CommandError REFUSED
 */
export function checkProduction(
  compose: ComposeSource,
  members: Members,
  expected: Pins,
  accepted: readonly string[],
): void {
  const found = unmeasuredCodeOf(compose, members);
  const [waived, places] = [new Set(accepted), new Set(found.map(({ place }) => place))];
  const refused = found.filter(({ place }) => !waived.has(place));
  const faults = [
    ...missingPins(members, expected),
    ...new Set(refused.map(({ place, cause }) => `${place}: ${cause}`)),
  ];
  // Such an entry is mistyped, or would accept a later finding that nobody has seen.
  const unused = accepted.filter((place) => !places.has(place));
  if (unused.length > 0)
    faults.push(
      `insecure_unmeasured lists ${listed(unused)}, which is no place with unmeasured code: correct it or take it out`,
    );
  if (faults.length > 0) throw refusal(faults, refused.length > 0 ? [...places] : null);
}

function* missingPins(members: Members, expected: Pins): Iterable<string> {
  const settings = `under [production] in ${SETTINGS}`;
  if (members['key_provider'] === 'local' && !members['key_provider_id'])
    yield `key_provider = "local" names no provider, so the host can supply one whose keys it knows: add key_provider_id = "<its MRENCLAVE>" to ${SETTINGS}`;
  if (expected.osImages === undefined)
    yield `${EXPECT} would name no OS image, and another OS can claim any application: add --os-image, or os_images ${settings}`;
  if (expected.platforms?.includes('gcp-tdx') === true && expected.gcpProjects === undefined)
    yield `${EXPECT} would name no Google Cloud project, and any customer's machine can claim any application: add gcp_projects = ["<project number>"] ${settings}`;
}

/** @param places the value of `insecure_unmeasured` that accepts all unmeasured code; null if none was refused */
function refusal(faults: readonly string[], places: readonly string[] | null): CommandError {
  const lines = ['for production, these faults would let the host choose code; nothing was written'];
  lines.push(...faults.slice(0, MAX_SHOWN).map((fault) => `  ${fault}`));
  if (faults.length > MAX_SHOWN) lines.push(`  and ${faults.length - MAX_SHOWN} more`);
  if (places !== null) {
    const list = places.slice(0, MAX_SHOWN).map((place) => JSON.stringify(place));
    lines.push(
      `Mend each place, as "Unmeasured code" in docs/reference/application-settings.md says. To accept unmeasured code instead, list its place at the top of ${SETTINGS}:`,
      `  insecure_unmeasured = [${list.join(', ')}]`,
    );
  }
  return new CommandError('REFUSED', lines.join('\n'));
}
