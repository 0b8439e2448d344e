import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, onTestFinished, vi } from 'vitest';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { writeDevelopmentRoots } from '../../src/simulator/roots.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { machineOf, NOW, SEED, testApp } from '../support/development-kms.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { follow } from '../support/page.ts';
import { simulatedVerdict } from '../support/simulated-verdict.ts';

vi.setConfig({ testTimeout: 60_000 });

it('what one machine fetches verifies evidence on another', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'offline-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const evidence = await machineOf(testApp('offline')).attest(new Uint8Array(64));
  writeFileSync(join(folder, 'attestation.bin'), encodeAttestation(evidence));
  writeDevelopmentRoots(folder, SEED);

  // Intel's service, which is there for the first command only.
  const vendor = await startFakeServer();
  onTestFinished(() => vendor.close());
  const answers = vendorAnswers(SEED, { now: NOW, publishedAt: vendor.url });
  vendor.respond = ({ url = '' }, response) => {
    const found = answers.find(({ target }) => target === url);
    response.writeHead(found?.status ?? 404, found?.headers ?? {}).end(found?.body);
  };
  // The service has created its cache.
  mkdirSync(join(folder, 'cache'));
  const stop = await follow('docs/guides/collateral.md', {
    folder,
    own: {
      ...simulatedVerdict(''),
      '--recording collateral.json': `--recording collateral.json --pccs ${vendor.url} --root tdx-root.pem`,
      'show collateral.json': 'show collateral.json --root tdx-root.pem',
      '--collateral collateral.json': '--collateral collateral.json --root tdx-root.pem',
      '--cache-dir cache': '--cache-dir cache --root tdx-root.pem',
    },
  });
  await stop();
});
