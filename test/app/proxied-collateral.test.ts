import { expect, it, vi } from 'vitest';
import { createCollateralSources } from '../../src/app/collateral-sources.js';
import { SILENT } from '../../src/lib/log/log.js';
import { vendorRoots } from '../../src/attestation/roots/vendor-roots.js';
import * as proxied from '../../src/http/client/connection-pool.js';

it('the way through a proxy that could not be loaded for one request is loaded for the next', async () => {
  // As when no more files can be opened.
  const load = vi.spyOn(proxied, 'connectionPool').mockImplementation(() => {
    throw new Error('EMFILE');
  });
  const openTransport = vi.fn(async () => {
    throw new Error('no tunnel');
  });
  const sources = createCollateralSources(
    {
      collateralFile: null,
      pccsUrls: ['http://pccs.test'],
      collateralCache: { directory: null, refreshSeconds: 3600, maxAgeSeconds: 86_400 },
      certificateHosts: ['a.test', 'b.test'],
    },
    { roots: vendorRoots(), clock: () => Date.now() / 1000, log: SILENT, openTransport },
  );
  const ask = (host: string): Promise<unknown> =>
    sources.certificates.fetch(`http://${host}/a.crt`, 'certificate').catch(() => undefined);
  await ask('a.test');
  expect(openTransport).not.toHaveBeenCalled();
  load.mockRestore();
  await ask('b.test');
  expect(openTransport).toHaveBeenCalled();
  await sources.close();
});
