// Turns a picture of the fleet, as state/picture.ts gathers it, into findings. This is pure: it asks nobody, and
// reads no file. Every conclusion about a fleet's state is drawn in judge/.
import { factOf, FACTS, type Finding } from '../finding.ts';
import { accessFindings } from './access.ts';
import { applicationFindings } from './applications.ts';
import { diskFindings } from './disks.ts';
import { fleetFileFindings } from './fleet-file.ts';
import { leakRecordFindings } from './leak-records.ts';
import { machineFindings } from './machines.ts';
import { pinFindings } from './pins.ts';
import { policyFindings } from './policy.ts';
import { revisionFindings } from './revisions.ts';
import { rootFindings } from './roots.ts';
import { upkeepFindings } from './upkeep.ts';
import type { Picture } from '../state/picture.ts';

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
