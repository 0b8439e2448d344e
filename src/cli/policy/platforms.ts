// Edits of the platforms and Google Cloud projects of a policy entry, and what the operator must know about them.
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { allowedPlatforms, type PlatformRules } from '../../attestation/platform-rules.ts';
import { type Platform, PLATFORMS } from '../../attestation/tee-variant.ts';
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { appPlatforms } from '../../kms/policy/file/platform-denial-reasons.ts';
import type { PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import {
  admitsAnyProject,
  ANYWHERE,
  namesPlatforms,
  placesBeyond,
  platformRulesIn,
} from '../shared/project/platforms.ts';
import { EXPECT, plainHex, readExpectIn } from '../shared/project/project.ts';
import { entryOf, refused } from './changes.ts';
import type { PolicyDocument } from './document.ts';
import type { FileEdit } from './edit.ts';

export interface PlatformOptions {
  readonly platform?: readonly Platform[];
  readonly gcpProject?: readonly string[];
}

/** What is known about a version besides the options. */
export interface VersionFacts {
  /** The rules in the `expect.json` of its owner. */
  readonly owners: PlatformRules;
  /** Its compose hash is the hash of its OS image. */
  readonly isEnclave: boolean;
}

/** An application's entry, with the platforms that it has by default. */
const inForce = (entry: PlatformRules): PlatformRules => ({ ...entry, platforms: appPlatforms(entry) });

const ENCLAVES: PlatformRules = { platforms: ['nitro'], gcpProjects: null };

const union = <T>(a: readonly T[] | null, b: readonly T[] | null): T[] => [...new Set([...(a ?? []), ...(b ?? [])])];

/** A project implies its platform. */
export function rulesOfOptions({ platform = [], gcpProject = [] }: PlatformOptions): PlatformRules {
  if (gcpProject.length > 0) return { platforms: union(platform, ['gcp-tdx']), gcpProjects: gcpProject };
  return platform.length > 0 ? { platforms: platform, gcpProjects: null } : ANYWHERE;
}

/** The rules of the `expect.json` beside a version's file. With `--app-id`, it may be damaged or of another version. */
export function ownersRules(file: string, composeHash: string): PlatformRules {
  const expected = orNull(DstackError, () => readExpectIn(dirname(file)));
  return expected?.composeHashes?.map(plainHex).includes(composeHash) ? platformRulesIn(expected) : ANYWHERE;
}

/** The rules of an application that is new in this file, where no option names any. */
export function rulesOfNewEntry(path: string, facts: VersionFacts): PlatformRules {
  if (canChangePlatform(path)) return { platforms: PLATFORMS, gcpProjects: null };
  if (namesPlatforms(facts.owners)) return facts.owners;
  return facts.isEnclave ? ENCLAVES : ANYWHERE;
}

/** Adds to the lists of an entry. As with devices, the first name in a list confines the entry. */
export function addPlatforms(
  policy: PolicyDocument,
  entry: readonly string[],
  present: PlatformRules,
  added: PlatformRules,
): void {
  write(policy, entry, present, {
    platforms: union(allowedPlatforms(present), allowedPlatforms(added)),
    gcpProjects: added.gcpProjects === null ? present.gcpProjects : union(present.gcpProjects, added.gcpProjects),
  });
}

/** A list that becomes empty stays, since a missing one would allow more. @returns the names that were allowed */
export function removePlatforms(policy: PolicyDocument, appId: string, options: PlatformOptions): string[] {
  const { platform: revoked = [], gcpProject: revokedProjects = [] } = options;
  const { path, rules: written } = entryOf(policy, appId);
  const rules = inForce(written);
  if (revokedProjects.length > 0 && admitsAnyProject(rules))
    throw refused(`application ${appId} may run in any project: name yours with \`dstack policy allow --gcp-project\``);
  const allowed = appPlatforms(rules);
  const platforms = allowed.filter((one) => !revoked.includes(one));
  const projects = rules.gcpProjects?.filter((one) => !revokedProjects.includes(one)) ?? null;
  write(policy, path, rules, { platforms, gcpProjects: platforms.includes('gcp-tdx') ? projects : null });
  return [...allowed, ...(rules.gcpProjects ?? [])];
}

function write(policy: PolicyDocument, entry: readonly string[], present: PlatformRules, next: PlatformRules): void {
  if (!isDeepStrictEqual(allowedPlatforms(present), next.platforms))
    policy.set([...entry, 'platforms'], next.platforms);
  if (!isDeepStrictEqual(present.gcpProjects, next.gcpProjects))
    policy.set([...entry, 'gcpProjects'], next.gcpProjects ?? undefined);
}

/** Names the machines that gain or lose their keys by an edit. @param appId null for the entry `kms` */
export function* changeWarnings({ oldParts, policy }: FileEdit, appId: string | null): Iterable<string> {
  const { parts } = policy.review();
  const before = rulesIn(oldParts, appId);
  const after = rulesIn(parts, appId);
  const isFirstKms = appId === null && oldParts.kms?.mrAggregated.length === 0;
  if (before === null || after === null || isFirstKms) return;
  const whose = appId === null ? 'KMSs' : `machines of ${appId}`;
  const lost = placesBeyond(before, after);
  const gained = placesBeyond(after, before);
  if (lost.length > 0) yield `${whose} no longer get keys on ${lost.join(', ')}`;
  if (gained.length > 0) yield `${whose} now also get keys on ${gained.join(', ')}`;
}

/** Says where the entry of an application differs from its owner's file. */
export function* openWarnings({ path, policy }: FileEdit, appId: string, facts: VersionFacts): Iterable<string> {
  const rules = rulesIn(policy.review().parts, appId);
  if (rules === null || canChangePlatform(path)) return;
  const wanted = facts.isEnclave ? ENCLAVES : facts.owners;
  const repeat = `repeat this command with ${optionsFor(wanted)}`;
  if (!namesPlatforms(wanted)) return;
  const lacking = placesBeyond({ ...wanted, gcpProjects: wanted.gcpProjects ?? rules.gcpProjects }, rules);
  const surplus = placesBeyond({ ...rules, gcpProjects: rules.gcpProjects ?? wanted.gcpProjects }, facts.owners);
  if (lacking.length > 0)
    yield `this version is meant for ${lacking.join(', ')}, where the policy gives it no keys. To allow that, ${repeat}`;
  if (surplus.length > 0)
    yield `${appId} also gets keys on ${surplus.join(', ')}, which its ${EXPECT} does not name. Once nothing runs there, use \`dstack policy revoke\` with --app-id and --platform or --gcp-project`;
}

function optionsFor(rules: PlatformRules): string {
  const platforms = appPlatforms(rules);
  const projects = rules.gcpProjects ?? [];
  return [...platforms.map((one) => `--platform ${one}`), ...projects.map((one) => `--gcp-project ${one}`)].join(' ');
}

/** null for an entry that is missing or malformed. */
function rulesIn({ kms, apps }: PolicyParts, appId: string | null): PlatformRules | null {
  const entry = appId === null ? kms : apps?.get(appId);
  if (typeof entry !== 'object' || entry === null) return null;
  return appId === null ? entry : inForce(entry);
}

/** True for the policy of a `dstack dev` that may start again with another `--platform`. A practice fleet has only TDX. */
function canChangePlatform(path: string): boolean {
  if (isDatabaseUrl(path)) return false;
  const folder = dirname(realpathSync(path));
  return existsSync(join(folder, 'dstack-dev.json')) && !existsSync(join(folder, 'fleet.toml'));
}
