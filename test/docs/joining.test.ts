import { it, onTestFinished, vi } from 'vitest';
import { documentedFleet } from '../support/documented-fleet.js';
import { follow } from '../support/page.js';

vi.setConfig({ testTimeout: 120_000 });

it('whoever follows the page has replicas with the same root, and takes the first KMS out of service', async () => {
  onTestFinished(await follow('docs/reference/joining.md', await documentedFleet('kms-a')));
});
