import { it, onTestFinished, vi } from 'vitest';
import { documentedFleet } from '../support/documented-fleet.js';
import { follow } from '../support/page.js';

vi.setConfig({ testTimeout: 120_000 });

it('whoever follows the page replaces a lost KMS, and restores the keys when all are lost', async () => {
  onTestFinished(await follow('docs/guides/disaster-recovery.md', await documentedFleet('kms-b')));
});
