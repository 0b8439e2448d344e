// The platforms and Google Cloud projects of an application, as its `expect.json` names them.
import { allowedPlatforms, type PlatformRules } from '../../../attestation/platform-rules.ts';
import { PLATFORMS } from '../../../attestation/tee-variant.ts';
import type { ExpectFile } from '../../../attestation/verdict/expect-file.ts';
import { readExpected } from '../../../attestation/verdict/expected-values.ts';

export const ANYWHERE: PlatformRules = { platforms: null, gcpProjects: null };

export const namesPlatforms = (rules: PlatformRules): boolean => allowedPlatforms(rules) !== null;

export const admitsAnyProject = (rules: PlatformRules): boolean =>
  rules.gcpProjects === null && (rules.platforms ?? PLATFORMS).includes('gcp-tdx');

export function platformRulesIn(expected: ExpectFile): PlatformRules {
  const { platforms, gcpProjects } = readExpected(expected);
  return { platforms, gcpProjects };
}

const inProject = (project: string): string => `gcp-tdx in project ${project}`;

/** Names each place in which `rules` admit a machine and `others` do not. */
export function placesBeyond(rules: PlatformRules, others: PlatformRules): string[] {
  const theirPlatforms = allowedPlatforms(others) ?? PLATFORMS;
  const theirProjects = others.gcpProjects;
  return (allowedPlatforms(rules) ?? PLATFORMS).flatMap((platform): string[] => {
    if (!theirPlatforms.includes(platform))
      return platform === 'gcp-tdx' && rules.gcpProjects !== null ? rules.gcpProjects.map(inProject) : [platform];
    if (platform !== 'gcp-tdx' || theirProjects === null) return [];
    if (rules.gcpProjects === null) return ['gcp-tdx in other projects'];
    return rules.gcpProjects.filter((one) => !theirProjects.includes(one)).map(inProject);
  });
}
