// The judge is pure: it asks nobody, and reads no file. Every conclusion about a fleet's state is drawn in judge/.
import { factOf, FACTS, type Finding } from './finding.js';
import { applicationFindings } from './judge/applications.js';
import { diskFindings } from './judge/disks.js';
import { markFindings } from './judge/leak-marks.js';
import { machineFindings } from './judge/machines.js';
import { platformFindings } from './judge/platforms.js';
import { policyFindings } from './judge/policy.js';
import { rootFindings } from './judge/roots.js';
import { upkeepFindings } from './judge/upkeep.js';
import type { Picture } from './picture.js';

/** All that is contradicted or unknown. The finding to act on comes first. */
export function judge(picture: Picture): readonly Finding[] {
  const parts = [
    machineFindings,
    policyFindings,
    rootFindings,
    markFindings,
    applicationFindings,
    upkeepFindings,
    diskFindings,
    platformFindings,
  ];
  const distinct = new Map(parts.flatMap((part) => [...part(picture)]).map((one) => [one.text, one]));
  return [...distinct.values()].toSorted((a, b) => FACTS.indexOf(factOf(a)) - FACTS.indexOf(factOf(b)));
}
