// The first half of the takeover of a folder from the cloud guide of dstack-node 0.7: fleet.toml is written from the old
// files, and the operator adds what they lack. settings.sh is a program with API keys, and so is neither run nor read.
import { stringify as toToml } from 'smol-toml';
import { z } from 'zod';
import { valueAt } from '../../../lib/config/merge.ts';
import { readToml } from '../../../lib/config/toml.ts';
import { readFleetDocument } from '../../shared/fleet-file/fleet-file.ts';
import { locateFleetFile, namedFileExists } from '../../shared/fleet-folder/named-files.ts';
import { APPLY, type Finding, finding, stoppedAt } from '../finding.ts';
import { createFleetFile, GuideFolder } from '../folder/guide-folder.ts';
import { refused, type Run } from '../run.ts';
import { appTables } from './old-apps.ts';
import { hasServed, machineNames, readOldMachine, wasRemoved } from './old-machines.ts';
import { readOldRoots } from './old-roots.ts';
import { fleetSettingsOf, settingsText } from './old-settings.ts';

const HEADER =
  '# Written by dstack fleet apply from kms.toml, which no longer counts. See docs/reference/fleet-file.md.\n';

const QUESTIONS = {
  'gcp.project': 'the id of the Google Cloud project, as in the configuration of dstack-cloud',
  'gcp.allow_from': 'the addresses that WORKSTATION has in settings.sh, as in ["203.0.113.7/32"]',
};

/** Until the takeover has ended, any other command would take the running machines for new ones. */
export function demandTakenOver(file: string): void {
  if (!new GuideFolder(locateFleetFile(file)).awaitsTakeover) return;
  const text = `this folder is from the cloud guide of dstack-node 0.7, and is not taken over yet. Run \`${APPLY}\``;
  throw stoppedAt('NEXT_COMMAND', '', text, APPLY);
}

/** In such a folder, writes fleet.toml unless it exists. Returns a finding for each value that it still lacks. */
export async function draftFleetFile(file: string, say: Run['say']): Promise<Finding[]> {
  const place = locateFleetFile(file);
  const folder = new GuideFolder(place);
  if (!folder.awaitsTakeover) return [];
  if (!namedFileExists(place.path)) {
    const { text, changes } = fleetFileOf(folder);
    await createFleetFile(place.path, text);
    say(`Wrote ${place.path} from the files of dstack-node 0.7, which stay as they are.`);
    for (const change of changes) say(`  ${change}`);
  }
  const document = readFleetDocument(file);
  return Object.entries(QUESTIONS)
    .filter(([key]) => String(valueAt(document, key)) === '')
    .map(([key, what]) =>
      finding('NEXT_COMMAND', place.path, `Waiting for you: set ${key} in ${place.path} to ${what}.`, APPLY),
    );
}

function fleetFileOf(folder: GuideFolder): { text: string; changes: readonly string[] } {
  const inTheWay = folder.pathsInTheWay;
  if (inTheWay.length > 0)
    throw refused(
      `nothing is taken over, since a fleet keeps its own files under these names: ${inTheWay.map((one) => folder.path(one)).join(', ')}. Rename them, and repeat this command`,
    );
  const { project, domain, image, osImageName } = readOldMachine(folder, readOldRoots(folder).servedBy);
  const replica = machineNames(folder)
    .filter((name) => hasServed(folder, name) && !wasRemoved(folder, name))
    .map((name) => ({ name, zone: readOldMachine(folder, name).zone }));
  const { settings, changes } = fleetSettingsOf(folder.read('kms.toml', z.record(z.string(), z.unknown()), readToml));
  const app = appTables(folder);
  const parts = [
    HEADER,
    toToml({ gcp: { project, domain, allow_from: [] } }),
    '# These are the values of the running machines. New machines need an image of this release, and the folder of an OS image.',
    toToml({ machine: { image, os_image: osImageName } }),
    ...(replica.length > 0 ? [toToml({ replica })] : []),
    ...(Object.keys(app).length > 0 ? [toToml({ app })] : []),
    settingsText(settings),
  ];
  return { text: parts.join('\n'), changes };
}
