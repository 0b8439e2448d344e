import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { computeKmsMeasurement } from '../../src/cli/dev/kms-measurement.js';
import { createWorkspace } from '../../src/cli/dev/workspace.js';
import { follow } from '../support/page.js';
import { laptopFleet } from '../support/laptop-fleet.js';

it('whoever follows the page has two KMSs with one root', async () => {
  const { folder, own, interrupt } = await laptopFleet();
  const workspace = createWorkspace(folder, { kms: 12_001, agent: 8090 }, Date.now() / 1000);
  const { mrAggregated, osImageHash } = await computeKmsMeasurement(workspace);
  writeFileSync(join(folder, 'app-compose.json'), 'dstack-node development KMS compose file');
  const stop = await follow('docs/reference/kms-by-hand.md', {
    env: { MR: mrAggregated, IMAGE: osImageHash },
    folder,
    own: {
      ...own,
      '<root public key>': () =>
        (JSON.parse(readFileSync(join(folder, 'bootstrap.json'), 'utf8')) as { k256_pubkey: string }).k256_pubkey,
      // The reader stops the KMS to write this setting.
      'onboard.enabled = false': () => {
        interrupt('kms-a');
        return 'onboard.enabled = false';
      },
    },
  });
  onTestFinished(stop);
}, 240_000);
