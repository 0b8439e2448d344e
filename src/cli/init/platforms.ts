// The platforms and Google Cloud projects that `dstack init` writes into an `expect.json`, and its warnings about them.
import { allowedPlatforms } from '../../attestation/platform-rules.ts';
import type { Platform } from '../../attestation/tee-variant.ts';
import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { ANYWHERE, placesBeyond, platformRulesIn } from '../shared/project/platforms.ts';
import { EXPECT } from '../shared/project/project.ts';
import type { Target } from './target.ts';

/**
 * The two fields of the next `expect.json`. An omitted setting keeps its earlier value, so it admits no further machine.
 * @param mayChange false for a file that must stay up to date unless its owner has changed something
 */
export function platformFields(
  target: Target,
  earlier: ExpectFile,
  mayChange: boolean,
): Pick<ExpectFile, 'platforms' | 'gcpProjects'> {
  const named = target.platformRules ?? ANYWHERE;
  const isUnnamed = earlier.platforms === undefined && earlier.gcpProjects === undefined;
  // Only an AMD processor can be that key provider.
  const usual: Platform = target.keyProvider === 'sev-snp' ? 'sev-snp' : 'tdx';
  const platforms = allowedPlatforms(named) ?? (isUnnamed && mayChange && !target.isDevelopment ? [usual] : null);
  const isUnasked = target.isDevelopment && !mayChange && earlier.platforms === undefined;
  if (platforms === null || isUnasked)
    return {
      ...(earlier.platforms && { platforms: earlier.platforms }),
      ...(earlier.gcpProjects && { gcpProjects: earlier.gcpProjects }),
    };
  const gcpProjects = named.gcpProjects ?? earlier.gcpProjects;
  return gcpProjects !== undefined && platforms.includes('gcp-tdx') ? { platforms, gcpProjects } : { platforms };
}

/** Names the machines that a change of a file for production affects. */
export function* platformWarnings(target: Target, earlier: ExpectFile, next: ExpectFile): Iterable<string> {
  if (target.isDevelopment || Object.keys(earlier).length === 0) return;
  const [before, after] = [platformRulesIn(earlier), platformRulesIn(next)];
  const lost = placesBeyond(before, after);
  const gained = placesBeyond(after, before);
  if (lost.length > 0) yield `${EXPECT} no longer accepts machines on ${lost.join(', ')}`;
  if (gained.length > 0) yield `${EXPECT} now also accepts machines on ${gained.join(', ')}`;
}
