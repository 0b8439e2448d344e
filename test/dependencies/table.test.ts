// Everything that a KMS or an agent waits for, under every fault: docs/design/testing.md, "The table of dependencies".
import { afterAll, beforeAll, describe, it, type TestContext } from 'vitest';
import { FAULTS } from '../support/dependencies/fault.ts';
import { Names } from '../support/dependencies/name-servers.ts';
import { callers } from '../support/dependencies/origin.ts';
import { Site } from '../support/dependencies/site.ts';
import { stopAll } from '../support/kms/replica.ts';
import { sampleOf } from '../support/sample.ts';
import { ADDRESS_CASES } from '../support/dependencies/cases/address-cases.ts';
import type { Case } from '../support/dependencies/cases/case.ts';
import { DISK_ROWS } from '../support/dependencies/cases/disk-rows.ts';
import { LOG_ROWS } from '../support/dependencies/cases/log-rows.ts';
import { NAME_CASES } from '../support/dependencies/cases/name-cases.ts';
import { NETWORK_ROWS } from '../support/dependencies/cases/network-rows.ts';

const cases = Object.entries({ ...NAME_CASES, ...ADDRESS_CASES });
const rows = Object.entries({ ...NETWORK_ROWS, ...DISK_ROWS, ...LOG_ROWS });

beforeAll(callers);
afterAll(stopAll);

async function inNewSite(run: Case, { onTestFinished, onTestFailed }: TestContext): Promise<void> {
  const site = new Site();
  onTestFinished(() => site.end());
  onTestFailed(({ task }) => {
    const lines = site.logs.flatMap(({ complaints }) => complaints.slice(-12));
    process.stderr.write(`The last warnings in "${task.name}":\n${lines.join('\n')}\n`);
  });
  await run(site, await Names.start(site));
}

describe.concurrent('dependencies', () => {
  for (const [name, run] of sampleOf('cases of dependencies', cases, 4)) it(name, (context) => inNewSite(run, context));

  for (const [name, run] of rows)
    for (const fault of sampleOf(name, FAULTS, 1))
      it(`${name}: ${fault}`, (context) => inNewSite((site, names) => run(site, names, fault), context));
});
