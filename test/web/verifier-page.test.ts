// Saved evidence, on the page as it is opened from disk.
import { randomUUID } from 'node:crypto';
import { mkdtemp, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, type TestContext } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { createDevelopmentNitroPki } from '../../src/simulator/nitro/nitro-pki.ts';
import { evidenceIndex } from '../support/attestation/evidence-index.ts';
import { APP_ID, CHALLENGE, testGpus, writeMachineWithGpus } from '../support/attestation/gpu-machine.ts';
import { NOW, pem } from '../support/attestation/mini-amd.ts';
import { publishedApplication } from '../support/attestation/published-application.ts';
import { machine } from '../support/attestation/snp-machine.ts';
import { needChromium, type Page, withPage } from '../support/chromium.ts';
import { PLATFORMS, startMachine } from '../support/cli/machines.ts';
import { clock, SEED } from '../support/development-kms.ts';
import { nitroTpm } from '../support/kms/callers.ts';
import { click, enter, expectAccessible, text } from '../support/looking.ts';
import { crl } from '../support/mini-ca.ts';
import { root } from '../support/packed-package.ts';
import { buildVerifierPage, choose, judgeAt, pressVerify, verifySaved } from '../support/verifier-page.ts';
import { OTHER_DEMANDS } from '../support/verifier/one-check.ts';

const vector = (file: string): string => join(root, 'test/vectors/evidence', file);
const SIMULATED = { state: 'unproven', headline: 'Simulated hardware: this proves nothing' };

let folder = '';
let url = '';

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'page-'));
  url = await buildVerifierPage(join(folder, 'site'));
});
afterAll(() => rm(folder, { recursive: true, force: true }));

async function saved(name: string, content: string | Uint8Array): Promise<string> {
  await writeFile(join(folder, name), content);
  return join(folder, name);
}

/** Opens the page, and accepts what saved evidence without expectations lacks. */
function withOneCheck(context: TestContext, use: (page: Page) => Promise<void>): Promise<void> {
  needChromium(context);
  return withPage(url, join(folder, randomUUID()), async (page) => {
    await enter(page, 'accept', OTHER_DEMANDS.join(', '));
    await use(page);
  });
}

test(
  'the page gives the verdict in a few words, and the whole summary under them',
  (context) =>
    withOneCheck(context, async (page) => {
      await judgeAt(page, evidenceIndex.made_at);
      await choose(page, 'collateral', [vector('collateral.json')]);
      const foreign = await verifySaved(page, vector('tdx.bin'));
      expect(foreign.state).toBe('refused');
      expect(foreign.summary).toContain('not signed under the trusted root');
      expect(foreign.notes).toContain("Only simulated hardware has a root other than its vendor's");

      await choose(page, 'roots', [vector('roots/tdx.pem'), vector('roots/nsm.pem')]);
      expect(await pressVerify(page)).toMatchObject({
        ...SIMULATED,
        summary: expect.stringMatching(
          /^SIMULATED, KMS not pinned, application not checked, operating system not checked, challenge not checked, connection not checked, judged at \S+ and not now$/,
        ),
      });
      expect(await verifySaved(page, vector('tdx-body-bit-flipped.bin'))).toMatchObject({
        headline: 'Refused: evidence not accepted',
        summary: expect.stringContaining('the quote is not signed by its attestation key'),
      });
      expect((await verifySaved(page, vector('nitro-debug.bin'))).summary).toContain('nitro enclave is in debug mode');
      expect((await verifySaved(page, vector('index.json'))).headline).toBe('No verdict: check what you entered');

      await enter(page, 'app-id', '00'.repeat(20));
      expect((await verifySaved(page, vector('tdx.bin'))).headline).toBe('Refused: another application');
      expect(await page.evaluate("document.querySelector('#summary code').textContent")).toBe('a0'.repeat(20));
      await page.evaluate("for (const part of document.querySelectorAll('details')) part.open = true");
      await expectAccessible(page, 'verifier-unfolded');
      expect(await page.evaluate("performance.getEntriesByType('resource').length")).toBe(0);
    }),
  180_000,
);

test(
  'a field is used or refused, and a missing service fails no row',
  (context) =>
    withOneCheck(context, async (page) => {
      await choose(page, 'roots', [vector('roots/tdx.pem')]);
      await choose(page, 'collateral', [await saved('nothing.json', '[]')]);
      await page.evaluate("for (const part of document.querySelectorAll('details')) part.open = true");
      const refusal = (summary: string) => ({
        headline: 'No verdict: check what you entered',
        summary: expect.stringContaining(summary),
      });

      await judgeAt(page, evidenceIndex.made_at);
      const undecided = await verifySaved(page, vector('tdx.bin'));
      expect(undecided).toMatchObject({ state: 'unproven', headline: "No verdict: the vendor's data is missing" });
      expect(Object.values(undecided.rows).filter((row) => row.startsWith('Failed'))).toEqual([]);
      expect(undecided.rows['evidence']).toMatch(/^Not checked/);

      await enter(page, 'at', '');
      await page.evaluate("document.getElementById('at').focus()");
      for (const digit of '01022027')
        await page.send('Input.dispatchKeyEvent', { type: 'keyDown', key: digit, text: digit });
      expect(await pressVerify(page)).toMatchObject(refusal('“Time to judge at” is not complete'));
      await judgeAt(page, evidenceIndex.made_at);

      const texts = await page.evaluate<string[]>(
        "[...document.querySelectorAll('input[type=text]')].map(({ id }) => id)",
      );
      for (const id of texts.filter((one) => one !== 'accept')) {
        for (const wrong of [' ', '?']) {
          await enter(page, id, wrong);
          expect((await pressVerify(page)).headline, `"${wrong}" in ${id}`).toBe('No verdict: check what you entered');
        }
        await enter(page, id, '');
      }

      const path = await saved('changing.json', '{}');
      await choose(page, 'expect', [path]);
      await pressVerify(page);
      await writeFile(path, '{"version":1}');
      await utimes(path, 1, 1);
      expect(await pressVerify(page)).toMatchObject(refusal('changing.json has changed'));
    }),
  180_000,
);

test(
  'GPUs are checked when their number is expected',
  (context) =>
    withOneCheck(context, async (page) => {
      const at = (name: string): string => join(folder, name);
      await writeMachineWithGpus(folder);
      await judgeAt(page, clock());
      await choose(page, 'collateral', [at('both.json')]);
      await choose(page, 'roots', ['tdx.der', 'device.der', 'reference.der'].map(at));
      const bare = await saved('bare.json', testGpus(2).collect(CHALLENGE));
      expect((await verifySaved(page, bare)).summary).toMatch(/^SIMULATED GPUs, no machine or application checked/);

      await enter(page, 'challenge', hex(CHALLENGE));
      expect(await verifySaved(page, at('answer.json'))).toMatchObject({
        rows: { GPUs: expect.stringMatching(/^Not checked/) },
        notes: expect.stringContaining('enter 2 as their number'),
      });
      for (const [count, challenge, summary] of [
        ['3', hex(CHALLENGE), /^REFUSED .*evidence of 2 GPUs, 3 are expected/],
        ['2', 'ab'.repeat(32), /^REFUSED/],
        ['2', hex(CHALLENGE), /^SIMULATED/],
      ] as const) {
        await Promise.all([enter(page, 'gpus', count), enter(page, 'challenge', challenge)]);
        expect((await pressVerify(page)).summary).toMatch(summary);
      }
      const facts = "[...document.querySelectorAll('#gpu-facts dt')].map((term) => term.textContent)";
      expect(await page.evaluate(facts)).toEqual(['GPU', 'GPU', 'proven', 'claimed', 'unproven']);
      await expectAccessible(page, 'verifier-gpus');

      const { attestation } = JSON.parse(await readFile(at('answer.json'), 'utf8')) as { attestation: string };
      const payload = `{"evidence_list":${await readFile(bare, 'utf8')}}`;
      await writeFile(at('saved.json'), `\ufeff${JSON.stringify({ attestation, nvidia_payload: payload })}`);
      await Promise.all([enter(page, 'challenge', ''), enter(page, 'app-id', APP_ID)]);
      const unbound = await verifySaved(page, at('saved.json'));
      expect(unbound.summary).toMatch(/^REFUSED .*reports of 2 genuine GPUs.*binds them to this machine/);
      expect(unbound.rows['application']).toContain('an id alone proves no code');
      await enter(page, 'gpu-tolerate', 'unbound');
      expect((await pressVerify(page)).rows['GPUs']).toMatch(/^Warning/);
    }),
  180_000,
);

test(
  'an SEV-SNP report is judged with certificate files and a minimum',
  (context) =>
    withOneCheck(context, async (page) => {
      const amd = machine({ keys: 'rsa' });
      await judgeAt(page, NOW);
      await choose(page, 'collateral', [await saved('offline.json', '[]')]);
      await choose(page, 'roots', [
        await saved('chain.pem', Buffer.concat([pem(amd.intermediate.der), pem(amd.root.der)])),
      ]);
      await choose(page, 'amd-certificates', [
        await saved('vcek.der', amd.leaf.der),
        await saved('crl.der', crl({ issuer: amd.root })),
      ]);
      expect((await verifySaved(page, await saved('report.bin', amd.report({ version: 5 })))).rows).toMatchObject({
        revocation: expect.stringMatching(/^Passed/),
        firmware: expect.stringMatching(/^Not checked/),
      });
      const minimum = [{ cpuid: '00a00f10', bootloader: 0, tee: 0, snp: 25, microcode: 0 }];
      await choose(page, 'snp-minimum', [await saved('minimum.json', JSON.stringify(minimum))]);
      expect((await verifySaved(page, await saved('again.bin', amd.report()))).summary).toMatch(
        /^REFUSED .*snp 24 < 25/,
      );
    }),
  180_000,
);

test(
  'a NitroTPM is never shown as an enclave',
  (context) =>
    withOneCheck(context, async (page) => {
      await judgeAt(page, clock());
      await choose(page, 'roots', [await saved('aws.der', createDevelopmentNitroPki(SEED).root)]);
      const evidence = await saved('ec2.bin', encodeAttestation(await nitroTpm().attest(new Uint8Array(64))));
      expect((await verifySaved(page, evidence)).rows).toMatchObject({
        evidence: expect.stringContaining('an AWS NitroTPM'),
        firmware: expect.stringMatching(/^Not checked/),
        'debug mode': expect.stringMatching(/^Not checked/),
      });
    }),
  180_000,
);

test(
  'pasted evidence is judged by an expect file, in which strict has no effect',
  (context) =>
    withOneCheck(context, async (page) => {
      const { evidence, published, measurements, collateral, tdxRoot } = await publishedApplication();
      const expecting = async (more: object): ReturnType<typeof pressVerify> => {
        await choose(page, 'expect', [await saved(`${randomUUID()}.json`, JSON.stringify({ ...published, ...more }))]);
        return pressVerify(page);
      };
      await judgeAt(page, clock());
      await choose(page, 'roots', [await saved('root.der', tdxRoot)]);
      await choose(page, 'collateral', [await saved('collateral.json', collateral)]);
      await click(page, 'from-saved');
      await page.evaluate("document.getElementById('pasted').focus()");
      await page.send('Input.insertText', { text: JSON.stringify({ attestation: hex(evidence) }) });
      expect((await expecting({})).notes).toContain('Choose a file with measurements');

      await choose(page, 'measurements', [await saved('images.json', JSON.stringify(measurements))]);
      expect(await expecting({})).toMatchObject({ ...SIMULATED, rows: { KMS: expect.stringMatching(/^Passed/) } });
      expect(await text(page, 'facts')).toContain(published.appId);
      expect(await text(page, 'facts')).toMatch(/app epoch\s*7/i);
      expect((await expecting({ kmsRoots: ['00'.repeat(91)] })).headline).toBe('Refused: keys from another KMS');
      expect((await expecting({ gpus: 1 })).summary).toMatch(/^REFUSED .*GPU/);
      await enter(page, 'accept', 'simulated');
      expect(await expecting({ strict: false })).toMatchObject({
        state: 'refused',
        notes: expect.stringContaining('give recording in “Findings to accept”'),
      });
      await expectAccessible(page, 'verifier-saved');

      await page.evaluate("document.querySelector('#expect + button').click()");
      expect(await text(page, 'headline')).toBe('');
      expect((await pressVerify(page)).rows['application']).toMatch(/^Failed: no compose file/);
    }),
  180_000,
);

test(
  'an answer of the SDK passes for its own challenge only, on every platform',
  (context) =>
    withOneCheck(context, async (page) => {
      for (const platform of PLATFORMS) {
        const { agent, trust } = await startMachine(platform);
        const client = new DstackClient(agent.directory.dstackSock);
        await choose(page, 'collateral', [String(trust.collateral)]);
        await choose(page, 'roots', trust.roots);
        const judged = async (answer: object, challenge: string): ReturnType<typeof verifySaved> => {
          await enter(page, 'challenge', challenge);
          return verifySaved(page, await saved(`${randomUUID()}.json`, JSON.stringify(answer)));
        };
        const answer = await client.answerChallenge(CHALLENGE);
        expect((await judged(answer, hex(CHALLENGE))).rows['challenge'], platform).toMatch(/^Passed/);
        expect((await judged(answer, 'ab')).summary).toContain('the evidence was not made for this challenge');
        expect((await judged(await client.attest(CHALLENGE), hex(CHALLENGE))).summary).toContain('the raw challenge');
      }
    }),
  180_000,
);
