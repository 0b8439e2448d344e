import { it, onTestFinished, vi } from 'vitest';
import { documentedFleet } from '../support/documented-fleet.js';
import { follow } from '../support/page.js';

vi.setConfig({ testTimeout: 120_000 });

it('whoever follows the page has the keys on the new machine, and takes the old one out of service', async () => {
  onTestFinished(await follow('docs/guides/moving-a-fleet.md', await documentedFleet('kms-a')));
});
