// The judge is pure: it asks nobody, and reads no file. Every conclusion about a fleet's state is drawn in judge/.
import { type Fact, factOf, FACTS, type Finding } from './finding.js';
import { accessFindings } from './judge/access.js';
import { applicationFindings } from './judge/applications.js';
import { diskFindings } from './judge/disks.js';
import { markFindings } from './judge/leak-marks.js';
import { machineFindings } from './judge/machines.js';
import { platformFindings } from './judge/platforms.js';
import { policyFindings } from './judge/policy.js';
import { revisionFindings } from './judge/revisions.js';
import { rootFindings } from './judge/roots.js';
import { upkeepFindings } from './judge/upkeep.js';
import type { Picture } from './picture.js';
import { serves } from './replicas.js';

/** All that is contradicted or unknown. The finding to act on comes first. */
export function judge(picture: Picture): readonly Finding[] {
  const parts = [
    machineFindings,
    revisionFindings,
    policyFindings,
    rootFindings,
    markFindings,
    applicationFindings,
    upkeepFindings,
    diskFindings,
    platformFindings,
    accessFindings,
  ];
  const distinct = new Map(parts.flatMap((part) => [...part(picture)]).map((one) => [one.text, one]));
  return [...distinct.values()].toSorted((a, b) => FACTS.indexOf(factOf(a)) - FACTS.indexOf(factOf(b)));
}

/** These are known of a replica whatever its policy says. */
const INDEPENDENT: readonly Fact[] = ['leak', 'identity', 'reach', 'plan'];

/** For people: without the many findings that follow when replicas get no usable answer from their policy. */
export function causesIn({ replicas }: Picture, findings: readonly Finding[]): readonly Finding[] {
  const cause = findings.find(({ code }) => ['REVISION_LOST', 'POLICY_BEHIND', 'POLICY_SILENT'].includes(code));
  const serving = replicas.filter(serves);
  const mute = serving.filter(({ policyDigest }) => policyDigest === null).map(({ name }) => name);
  if (cause === undefined || mute.length === 0) return findings;
  const follows = (one: Finding): boolean =>
    mute.includes(one.subject)
      ? !INDEPENDENT.includes(factOf(one)) && one.code !== 'REVISION_MISSED'
      : mute.length === serving.length && ['unchecked', 'note'].includes(factOf(one));
  return findings.filter((one) => one === cause || !follows(one));
}
