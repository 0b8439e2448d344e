// The platforms and Google Cloud projects that `dstack init` writes into an `expect.json`, and its warnings about them.
import { allowedPlatforms } from '../../attestation/platform-rules.js';
import type { ExpectFile } from '../../attestation/verdict/expect-file.js';
import {
  admitsAnyProject,
  ANYWHERE,
  namesPlatforms,
  placesBeyond,
  platformRulesIn,
} from '../shared/project/platforms.js';
import { EXPECT } from '../shared/project/project.js';
import { SETTINGS } from '../shared/project/settings.js';
import type { Target } from './target.js';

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
  const platforms = allowedPlatforms(named);
  const isUnasked = target.isDevelopment && !mayChange && earlier.platforms === undefined;
  if (platforms === null || isUnasked)
    return {
      ...(earlier.platforms && { platforms: earlier.platforms }),
      ...(earlier.gcpProjects && { gcpProjects: earlier.gcpProjects }),
    };
  const gcpProjects = named.gcpProjects ?? earlier.gcpProjects;
  return gcpProjects !== undefined && platforms.includes('gcp-tdx') ? { platforms, gcpProjects } : { platforms };
}

/** Warns if a file for production admits every platform or project, and names the machines that a change affects. */
export function* platformWarnings(target: Target, earlier: ExpectFile, next: ExpectFile): Iterable<string> {
  if (target.isDevelopment) return;
  const before = platformRulesIn(earlier);
  const after = platformRulesIn(next);
  const settings = `under [production] in ${SETTINGS}`;
  const likely = target.keyProvider === 'sev-snp' ? 'sev-snp' : 'tdx';
  if (!namesPlatforms(after))
    yield `${EXPECT} names no platform, so a machine can choose the weakest check of its OS image, and other code may pass as this application: name yours ${settings}, as in platforms = ["${likely}"]`;
  else if (admitsAnyProject(after))
    yield `${EXPECT} names no Google Cloud project, so any customer's machine can pass as this application: add gcp_projects = ["<project number>"] ${settings}`;

  if (Object.keys(earlier).length === 0) return;
  const lost = placesBeyond(before, after);
  const gained = placesBeyond(after, before);
  if (lost.length > 0) yield `${EXPECT} no longer accepts machines on ${lost.join(', ')}`;
  if (gained.length > 0) yield `${EXPECT} now also accepts machines on ${gained.join(', ')}`;
  if (!namesPlatforms(before) && namesPlatforms(after))
    yield `verifiers of dstack-node 0.5 and earlier refuse an ${EXPECT} that names platforms: have them upgraded before you publish it`;
}
