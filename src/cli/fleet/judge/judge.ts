// Turns a picture of the fleet, as state/picture.ts gathers it, into findings. This is pure: it asks nobody, and
// reads no file. Every conclusion about a fleet's state is drawn in judge/.
import { factOf, FACTS, type Finding } from '../finding.js';
import { accessFindings } from './access.js';
import { applicationFindings } from './applications.js';
import { diskFindings } from './disks.js';
import { fleetFileFindings } from './fleet-file.js';
import { leakRecordFindings } from './leak-records.js';
import { machineFindings } from './machines.js';
import { pinFindings } from './pins.js';
import { policyFindings } from './policy.js';
import { revisionFindings } from './revisions.js';
import { rootFindings } from './roots.js';
import { upkeepFindings } from './upkeep.js';
import type { Picture } from '../state/picture.js';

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
    accessFindings,
    pinFindings,
  ];
  const findingsByText = new Map(checks.flatMap((check) => [...check(picture)]).map((one) => [one.text, one]));
  return [...findingsByText.values()].toSorted((a, b) => FACTS.indexOf(factOf(a)) - FACTS.indexOf(factOf(b)));
}
