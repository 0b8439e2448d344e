import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { follow } from '../support/page.js';
import { requireProgram } from '../support/require-program.js';
import { laptopFleet } from '../support/laptop-fleet.js';

it('whoever practises the page on a laptop has two KMSs, and an application that gets keys from them', async (context) => {
  requireProgram(context, 'jq');
  const { folder, own, interrupt } = await laptopFleet();
  const stop = await follow('docs/guides/run-a-kms.md', {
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
