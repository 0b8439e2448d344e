// Small services with planted bugs: the fuzzer of listeners detects each, and names the input that caused it.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readCorpus, writeInput } from '../../fuzz/engine/corpus.ts';
import type * as Campaign from '../../fuzz/wire/campaign.ts';
import { plainly } from '../../fuzz/wire/play.ts';
import { WIRE_PROTOCOLS } from '../../fuzz/wire/protocols.ts';

// Uses the compiled module, because it starts compiled modules.
const { WireCampaign } = (await import(
  new URL('../../dist/fuzz/wire/campaign.js', import.meta.url).href
)) as typeof Campaign;

async function fuzz(service: string): Promise<{ readonly text: string; readonly inputs: readonly string[] }> {
  const folder = mkdtempSync(join(tmpdir(), 'dstack-fuzz-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const subject = new URL(`../support/fuzz/planted/${service}.mjs`, import.meta.url);
  const corpus = join(folder, 'corpus');
  const findings = join(folder, 'findings');
  // Part of the corpus, so that it is sent even on a slow machine.
  writeInput(corpus, plainly(Buffer.from('TRACE / HTTP/1.1\r\n\r\n')));
  const result = await WireCampaign.run({
    protocol: WIRE_PROTOCOLS.http1,
    kind: 'unix',
    corpus,
    findings,
    seed: 1,
    durationMs: 500,
    settleMs: 500,
    subject,
  });
  return {
    text: result.findings.join('\n'),
    inputs: readCorpus(findings).map(({ bytes }) => Buffer.from(bytes).toString('latin1')),
  };
}

it('a fuzzer of listeners finds which input ends a process', async () => {
  const { text, inputs } = await fuzz('ending-service');
  expect(text).toContain('Error: planted');
  expect(inputs).toEqual([expect.stringContaining('TRACE /')]);
});

it('a fuzzer of listeners finds connections that are kept', async () => {
  expect((await fuzz('keeping-service')).text).toMatch(/^\d+ sockets are still open/);
});
