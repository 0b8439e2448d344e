import { it } from 'vitest';
import { scratch } from '../support/native/addon.js';
import { follow } from '../support/page.js';

it('the simulated NitroTPM passes the calls that the page shows', async () => {
  const stop = await follow('docs/guides/nitro-tpm.md', { folder: await scratch() });
  await stop();
}, 180_000);
