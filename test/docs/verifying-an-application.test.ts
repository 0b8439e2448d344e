import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { WAIVERS } from '../../src/attestation/verdict/accepted-names.ts';
import { startMachine } from '../support/cli/machines.ts';
import { scratch } from '../support/native/addon.ts';
import { follow } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';
import { simulatedVerdict } from '../support/simulated-verdict.ts';
import { identityOf } from '../support/verifier/sites.ts';

const PAGE = 'docs/guides/verifying-an-application.md';

it('every command on the page gives the output below it', async (context) => {
  requireProgram(context, 'jq');
  const { agent, trust, composeFile, osImage } = await startMachine('tdx');
  const folder = await scratch();
  // The site that the page recommends.
  const { cert, key } = identityOf('site');
  const certificates = [join(folder, 'site.crt')] as const;
  writeFileSync(certificates[0], cert);
  const endpoint = new DstackClient(agent.directory.dstackSock).attestationEndpoint({ certificates });
  const site = createServer({ cert, key }, endpoint).listen(0, '127.0.0.1');
  onTestFinished(() => site.close().closeAllConnections());
  await once(site, 'listening');
  const url = `https://127.0.0.1:${(site.address() as AddressInfo).port}`;
  const composeHashes = [createHash('sha256').update(readFileSync(composeFile)).digest('hex')];
  writeFileSync(join(folder, 'expect.json'), JSON.stringify({ version: 1, composeHashes, osImages: [osImage] }));
  writeFileSync(join(folder, 'other-compose.json'), '{"manifest_version":2}');
  const roots = trust.roots.map((root) => `--root ${root}`).join(' ');
  const vendor = `--collateral ${trust.collateral} --known-measurements ${trust.knownMeasurements} ${roots}`;
  const own = {
    ...simulatedVerdict(''),
    'dstack verify': `dstack verify --accept simulated ${vendor}`,
    'https://app.example.com': url,
    '--os-image 67549a6d…': `--os-image ${osImage}`,
    // The word in this row is longer, which moves the others.
    'passed  evidence          signed by Intel TDX': 'warning  evidence          simulates Intel TDX: …',
    'passed  ': 'passed   ',
  };
  onTestFinished(await follow(PAGE, { folder, own }));
}, 180_000);

it('explains every name that can be accepted', () => {
  const page = readFileSync(new URL(`../../${PAGE}`, import.meta.url), 'utf8');
  expect(WAIVERS.filter((name) => !page.includes(`\n| \`${name}\` | `))).toEqual([]);
});
