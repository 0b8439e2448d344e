import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { SEED } from '../../support/agent-directory.ts';
import { cleanups } from '../../support/cleanups.ts';
import { blocksOf, examplesOf, patternOf } from '../../support/page.ts';
import { clock, IMAGE_SETTINGS, startAgent } from '../../support/running-agent.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';

const root = join(import.meta.dirname, '../../..');

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

it('clients from the OpenAPI files verify a quote from an agent with the settings of an OS image', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'openapi-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const { directory } = await startAgent({}, IMAGE_SETTINGS);
  const seed = Buffer.from(SEED, 'hex');
  const collateral = recordingJson(vendorAnswers(seed, { now: Math.floor(clock()) }));
  const { url } = await startTestVerifier({ collateral, roots: developmentRoots(seed), clock });
  const variables = [`WORK=${folder}`, `PACKAGE=${root}`, `AGENT=${directory.dstackSock}`];
  const run = async (command: string): Promise<string> => {
    const { stdout, stderr } = await promisify(execFile)('env', [...variables, 'bash', '-c', command], { cwd: folder });
    return stdout + stderr;
  };

  for (const block of blocksOf('docs/api.md', 'OpenAPI', 'Browsers')) {
    if (block.language !== 'console') writeFileSync(join(folder, block.mark), block.text);
    for (const { command, output } of examplesOf(block)) {
      const printed = await run(command);
      if (output !== '') expect(printed).toMatch(patternOf(output));
    }
  }

  await run(
    'generator/bin/openapi-python-client generate --path "$PACKAGE/openapi/verifier.json" --meta none --output-path verifier',
  );
  const script = join(import.meta.dirname, 'verify_quote.py');
  expect(await run(`PYTHONPATH=. generator/bin/python '${script}' "$AGENT" ${url}`)).toBe(
    'True\nFalse REPORT_DATA_MISMATCH\n',
  );
});
