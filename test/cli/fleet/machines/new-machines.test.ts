import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { describeAndList } from '../../../support/fleet/describe-and-list.ts';
import { PRODUCTION_FLEET, PROVIDER, writeFleet } from '../../../support/fleet/production-file.ts';
import { blocksOf } from '../../../support/page.ts';

/** The warnings while the first machine of a fleet on AMD hosts is described, with this line in `[machine]`. */
async function warningsWith(line: string): Promise<string[]> {
  const minimum = blocksOf('docs/guides/sev-snp.md', 'Minimum firmware').find((one) => one.language === 'json');
  const [settings] = blocksOf('docs/reference/fleet-file.md', 'On an AMD host');
  const text = PRODUCTION_FLEET.replace(PROVIDER, 'sev-snp').replace(/qemu.*/, line);
  const file = writeFleet(text.replace('[settings.core]', String(settings?.text)));
  writeFileSync(join(dirname(file), 'snp-minimum.json'), String(minimum?.text));
  const fleet = readFleetFile(file);
  const said: string[] = [];
  await describeAndList({ fleet, without: [], say: (one) => said.push(one) }, fleet.replicas.slice(0, 1));
  return said.filter((one) => one.startsWith('Warning:'));
}

it("warns of a processor model that upstream's VMM gives no guest", async () => {
  expect(await warningsWith('cpu_type = "EPYC-Genoa"')).toEqual([
    expect.stringMatching(/EPYC-v4.* kms-a was computed for EPYC-Genoa.*remove machine.cpu_type/),
  ]);
});

it.each(['', 'cpu_type = "EPYC-v4"'])("does not warn of the VMM's own model: %j", async (line) => {
  expect(await warningsWith(line)).toEqual([]);
});
