// Turns a picture of the fleet, as picture.ts gathers it, into findings. This is pure: it asks nobody, and reads no
// file. Every conclusion about a fleet's state is drawn in judge/.
import { factOf, FACTS, type Finding } from './finding.js';
import { accessFindings } from './judge/access.js';
import { applicationFindings } from './judge/applications.js';
import { diskFindings } from './judge/disks.js';
import { fleetFileFindings } from './judge/fleet-file.js';
import { leakRecordFindings } from './judge/leak-records.js';
import { machineFindings } from './judge/machines.js';
import { pinFindings } from './judge/pins.js';
import { platformFindings } from './judge/platforms.js';
import { policyFindings } from './judge/policy.js';
import { revisionFindings } from './judge/revisions.js';
import { rootFindings } from './judge/roots.js';
import { upkeepFindings } from './judge/upkeep.js';
import type { Picture } from './picture.js';

/** Returns a finding for everything that is wrong with the fleet or unknown about it. The one to act on comes first. */
export function judge(picture: Picture): readonly Finding[] {
  const checks = [
    fleetFileFindings,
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
    pinFindings,
  ];
  const findingsByText = new Map(checks.flatMap((check) => [...check(picture)]).map((one) => [one.text, one]));
  return [...findingsByText.values()].toSorted((a, b) => FACTS.indexOf(factOf(a)) - FACTS.indexOf(factOf(b)));
}
