import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import * as library from '../../src/attestation/index.ts';
import { testBundledVerifier } from '../support/attestation/bundle-tests.ts';
import { evidenceIndex } from '../support/attestation/evidence-index.ts';
import { NOW, root as quoteRoot } from '../support/attestation/mini-platform.ts';
import { SGX_SAMPLE, TDX_SAMPLE } from '../support/attestation/sample-quotes.ts';
import { root } from '../support/packed-package.ts';
import { type Case, runCases } from '../support/attestation/run-cases.mjs';
import { ANYWHERE, OTHER_DEMANDS } from '../support/verifier/one-check.ts';

// The verifier bundled for browsers must give the verdicts of the services, down to the last claim and error text.

const VECTORS = join(root, 'test/vectors');
const base64 = (file: string): Promise<string> => readFile(join(VECTORS, file), 'base64');
const text = (file: string): Promise<string> => readFile(join(VECTORS, file), 'utf8');
/** Bits changed in each piece of evidence below, at regular distances. */
const CHANGES = 24;

async function recordedCases(): Promise<readonly Case[]> {
  const cases: Case[] = [];
  for (const { quote, collateral } of [TDX_SAMPLE, SGX_SAMPLE]) {
    const bare = {
      evidence: Buffer.from(quote).toString('base64'),
      collateral,
      roots: [Buffer.from(quoteRoot.der).toString('base64')],
      at: NOW,
      accept: OTHER_DEMANDS,
      expected: {},
    };
    cases.push(
      { ...bare, name: 'a quote' },
      { ...bare, name: 'expired collateral', at: NOW + 60 * 86_400 },
      { ...bare, name: 'no collateral', collateral: null },
    );
  }
  const shared = {
    collateral: await text('evidence/collateral.json'),
    roots: await Promise.all(
      (await readdir(join(VECTORS, 'evidence/roots'))).map((name) => base64(`evidence/roots/${name}`)),
    ),
    at: evidenceIndex.made_at,
    accept: OTHER_DEMANDS,
    expected: { reportData: evidenceIndex.report_data, ...ANYWHERE },
  };
  for (const name of (await readdir(join(VECTORS, 'evidence'))).filter((file) => file.endsWith('.bin')))
    cases.push({ name, evidence: await base64(`evidence/${name}`), ...shared });
  return cases;
}

/** The same evidence with one bit changed, where every platform checks something else. */
function changed(cases: readonly Case[]): readonly Case[] {
  return ['tdx.bin', 'gcp-tdx.bin', 'nitro.bin', 'sev-snp.bin'].flatMap((name) => {
    const original = cases.find((entry) => entry.name === name);
    if (original === undefined) throw new Error(`no case ${name}`);
    return Array.from({ length: CHANGES }, (_, i) => {
      const bytes = Buffer.from(original.evidence, 'base64');
      const at = Math.floor(((i + 0.5) * bytes.length) / CHANGES);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (i % 8));
      return { ...original, name: `${name}, bit changed in octet ${at}`, evidence: bytes.toString('base64') };
    });
  });
}

const recorded = await recordedCases();
const cases = [...recorded, ...changed(recorded)];

test('the cases are accepted and refused, for many reasons', async () => {
  const expected = await runCases(library, cases);
  const codes = new Set(expected.map(({ verdict }) => verdict.refusal?.code ?? verdict.error?.code ?? 'accepted'));
  expect(codes.has('accepted')).toBe(true);
  expect(codes.size).toBeGreaterThan(20);
});

testBundledVerifier(cases);
