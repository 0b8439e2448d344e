// Turns a picture of the fleet, as picture.ts gathers it, into findings. This is pure: it asks nobody, and reads no
// file. Every conclusion about a fleet's state is drawn in judge/.
import { type Code, type Fact, factOf, FACTS, type Finding } from './finding.js';
import { accessFindings } from './judge/access.js';
import { applicationFindings } from './judge/applications.js';
import { diskFindings } from './judge/disks.js';
import { leakRecordFindings } from './judge/leak-records.js';
import { machineFindings } from './judge/machines.js';
import { platformFindings } from './judge/platforms.js';
import { policyFindings } from './judge/policy.js';
import { revisionFindings } from './judge/revisions.js';
import { rootFindings } from './judge/roots.js';
import { upkeepFindings } from './judge/upkeep.js';
import type { Picture } from './picture.js';
import { serves } from './replicas.js';

/** Returns a finding for everything that is wrong with the fleet or unknown about it. The one to act on comes first. */
export function judge(picture: Picture): readonly Finding[] {
  const checks = [
    machineFindings,
    revisionFindings,
    policyFindings,
    rootFindings,
    leakRecordFindings,
    applicationFindings,
    upkeepFindings,
    diskFindings,
    platformFindings,
    accessFindings,
  ];
  const findingsByText = new Map(checks.flatMap((check) => [...check(picture)]).map((one) => [one.text, one]));
  return [...findingsByText.values()].toSorted((a, b) => FACTS.indexOf(factOf(a)) - FACTS.indexOf(factOf(b)));
}

/** These codes say that the replicas get no usable answer from their policy. */
const POLICY_FAILURES: readonly Code[] = ['REVISION_LOST', 'POLICY_BEHIND', 'POLICY_SILENT'];
/** A finding about one of these facts is true whether or not the replica's policy answers. */
const INDEPENDENT_OF_POLICY: readonly Fact[] = ['leak', 'identity', 'reach', 'plan'];

/**
 * Shortens a report for people. If replicas get no usable answer from their policy, this keeps the finding that says
 * so, and drops those that may only follow from it. These are most findings about such a replica and, if all serving
 * replicas are affected, the notes and what was not checked.
 */
export function withoutEffectsOfPolicyFailure({ replicas }: Picture, findings: readonly Finding[]): readonly Finding[] {
  const cause = findings.find(({ code }) => POLICY_FAILURES.includes(code));
  const serving = replicas.filter(serves);
  const namesWithoutPolicy = serving.filter(({ policyDigest }) => policyDigest === null).map(({ name }) => name);
  if (cause === undefined || namesWithoutPolicy.length === 0) return findings;
  const affectsAll = namesWithoutPolicy.length === serving.length;
  const followsFromCause = (one: Finding): boolean => {
    const fact = factOf(one);
    if (namesWithoutPolicy.includes(one.subject))
      return !INDEPENDENT_OF_POLICY.includes(fact) && one.code !== 'REVISION_MISSED';
    return affectsAll && (fact === 'unchecked' || fact === 'note');
  };
  return findings.filter((one) => one === cause || !followsFromCause(one));
}
