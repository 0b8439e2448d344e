import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { extname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.js';
import { encodeAttestation } from '../../src/attestation/wire/decode.js';
import { hex } from '../../src/lib/encoding/hex.js';
import { createDevelopmentNitroPki } from '../../src/simulator/nitro-pki.js';
import { evidenceIndex } from '../support/attestation/evidence-index.js';
import { APP_ID, CHALLENGE, testGpus, writeMachineWithGpus } from '../support/attestation/gpu-machine.js';
import { nvidiaRecording } from '../support/attestation/nvidia-services.js';
import { publishedApplication } from '../support/attestation/published-application.js';
import { sampleGpu } from '../support/attestation/sample-gpu.js';
import { NOW, pem } from '../support/attestation/mini-amd.js';
import { machine } from '../support/attestation/snp-machine.js';
import { PLATFORMS, startMachine } from '../support/cli/machines.js';
import { crl } from '../support/mini-ca.js';
import { needChromium, type Page, serve, withPage } from '../support/chromium.js';
import { clock, SEED } from '../support/development-kms.js';
import { nitroTpm } from '../support/kms/callers.js';
import { expectAccessible } from '../support/looking.js';
import { root } from '../support/packed-package.js';

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.css': 'text/css',
  '.js': 'text/javascript',
  '.mjs': 'text/javascript',
};
const vector = (file: string): string => join(root, 'test/vectors/evidence', file);
const AT = new Date(evidenceIndex.made_at * 1000).toISOString().slice(0, 19);

let folder = '';
let site: Awaited<ReturnType<typeof serve>> | null = null;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'page-'));
  await promisify(execFile)(process.execPath, [join(root, 'scripts/build-page.mjs'), join(folder, 'site')]);
  const files: Record<string, readonly [string, Uint8Array]> = {};
  for (const name of await readdir(join(folder, 'site')))
    files[`/${name}`] = [TYPES[extname(name)] ?? 'text/plain', await readFile(join(folder, 'site', name))];
  site = await serve(files);
  await writeFile(join(folder, 'gpus.json'), sampleGpu.bundle);
  await writeFile(join(folder, 'nvidia.json'), nvidiaRecording(sampleGpu));
});

afterAll(async () => {
  site?.close();
  await rm(folder, { recursive: true, force: true });
});

/** Chooses files as a person does. */
async function choose(page: Page, id: string, files: readonly string[]): Promise<void> {
  const { result } = await page.send<{ readonly result: { readonly objectId: string } }>('Runtime.evaluate', {
    expression: `document.getElementById('${id}')`,
  });
  await page.send('DOM.setFileInputFiles', { files, objectId: result.objectId });
}

/** The first line of the page once it is a verdict, and the checks. */
async function verdictOn(
  page: Page,
  file: string,
): Promise<{ readonly headline: string; readonly checks: readonly string[] }> {
  await page.evaluate("document.getElementById('headline').textContent = ''");
  await choose(page, 'evidence', [resolve(vector('.'), file)]);
  return page.evaluate(`new Promise((resolve) => {
    const look = () => {
      const headline = document.getElementById('headline').textContent;
      if (headline === '' || headline.startsWith('Checking')) return setTimeout(look, 20);
      resolve({ headline, checks: [...document.querySelectorAll('#checks li')].map((row) => row.innerText) });
    };
    look();
  })`);
}

test('the page says first which application it is, or the one reason why not', async (context) => {
  needChromium(context);
  await withPage(`${site?.origin}/index.html`, join(folder, 'profile'), async (page) => {
    await page.evaluate(`document.getElementById('at').value = '${AT}'`);
    await choose(page, 'collateral', [vector('collateral.json')]);
    await choose(page, 'roots', [vector('roots/tdx.pem'), vector('roots/nsm.pem')]);

    const accepted = await verdictOn(page, 'tdx.bin');
    expect(accepted.headline).toBe(
      `This says it is application ${'a0'.repeat(20)}, on hardware that your root certificate vouches for (Intel TDX)`,
    );
    expect(accepted.checks.filter((row) => row.includes('Not checked')).length).toBeGreaterThan(1);
    expect((await verdictOn(page, 'tdx-body-bit-flipped.bin')).headline).toBe(
      'Refused: the quote is not signed by its attestation key',
    );
    expect((await verdictOn(page, 'nitro-debug.bin')).headline).toMatch(/^Refused: nitro enclave is in debug mode/);
    expect((await verdictOn(page, 'index.json')).headline).toMatch(/^This cannot be checked: /);

    await page.evaluate(`document.getElementById('app-id').value = '${'00'.repeat(20)}'`);
    expect((await verdictOn(page, 'tdx.bin')).headline).toMatch(/^Refused: another application/);

    await page.evaluate(
      `document.getElementById('at').value = '${new Date(sampleGpu.at * 1000).toISOString().slice(0, 19)}'`,
    );
    await choose(page, 'collateral', [join(folder, 'nvidia.json')]);
    await writeMachineWithGpus(folder);
    await choose(page, 'roots', [join(folder, 'device.der'), join(folder, 'reference.der')]);
    const gpu = await verdictOn(page, join(folder, 'gpus.json'));
    expect(gpu.headline).toBe('1 GPU that NVIDIA or your root certificates vouch for, not everything was checked');
    expect(gpu.checks.find((row) => /firmware/i.test(row))).toContain('Passed');
    expect(gpu.checks.find((row) => /in one machine/i.test(row))).toContain('Not checked');

    const at = (name: string): string => join(folder, name);
    const enter = (id: string, text: string): Promise<unknown> =>
      page.evaluate(`document.getElementById('${id}').value = '${text}'`);
    await enter('at', new Date(clock() * 1000).toISOString().slice(0, 19));
    await enter('app-id', '');
    await choose(page, 'collateral', [at('both.json')]);
    await choose(page, 'roots', ['tdx.der', 'device.der', 'reference.der'].map(at));
    await writeFile(at('bare.json'), testGpus(2).collect(CHALLENGE));
    expect((await verdictOn(page, at('bare.json'))).headline).toMatch(/^2 GPUs that NVIDIA or your root/);
    for (const [count, challenge, headline] of [
      ['3', hex(CHALLENGE), /^Refused: evidence of 2 GPUs, 3 are expected/],
      ['2', 'ab'.repeat(32), /^Refused: /],
      ['', hex(CHALLENGE), /^This says it is application/],
    ] as const) {
      await Promise.all([enter('evidence', ''), enter('gpus', count), enter('challenge', challenge)]);
      expect((await verdictOn(page, at('answer.json'))).headline).toMatch(headline);
    }
    const facts = await page.evaluate(
      "[...document.querySelectorAll('#gpu-facts dt')].map((term) => term.textContent)",
    );
    expect(facts).toEqual(['GPU', 'GPU', 'proven', 'claimed', 'unproven']);

    const { attestation } = JSON.parse(await readFile(at('answer.json'), 'utf8')) as { attestation: string };
    const payload = `{"evidence_list":${await readFile(at('bare.json'), 'utf8')}}`;
    await writeFile(at('saved.json'), `\ufeff${JSON.stringify({ attestation, nvidia_payload: payload })}`, 'utf16le');
    await Promise.all([enter('evidence', ''), enter('gpus', '2'), enter('challenge', ''), enter('app-id', APP_ID)]);
    const saved = await verdictOn(page, at('saved.json'));
    expect(saved.headline).toMatch(/^Refused: reports of 2 genuine GPUs.*binds them to this machine/);
    expect(saved.checks.join()).toContain('an id alone proves no code');
    await expectAccessible(page, 'verifier-refused');
    await Promise.all([enter('evidence', ''), enter('app-id', '')]);
    await verdictOn(page, at('answer.json'));

    const resources = await page.evaluate<readonly string[]>(
      "performance.getEntriesByType('resource').map(({ name }) => new URL(name).origin)",
    );
    expect(new Set(resources)).toEqual(new Set([site?.origin]));

    await expectAccessible(page, 'verifier');
  });
}, 180_000);

test('an SEV-SNP report is judged with certificate files and a minimum', async (context) => {
  needChromium(context);
  const amd = machine({ keys: 'rsa' });
  const minimum = (snp: number) => JSON.stringify([{ cpuid: '00a00f10', bootloader: 0, tee: 0, snp, microcode: 0 }]);
  const saved = async (name: string, content: string | Uint8Array): Promise<string> => {
    await writeFile(join(folder, name), content);
    return join(folder, name);
  };
  const report = await saved('report.bin', amd.report({ version: 5 }));
  await withPage(`${site?.origin}/index.html`, join(folder, 'snp-profile'), async (page) => {
    await page.evaluate(`document.getElementById('at').value = '${new Date(NOW * 1000).toISOString().slice(0, 19)}'`);
    await choose(page, 'collateral', [await saved('offline.json', '[]')]);
    await choose(page, 'roots', [
      await saved('chain.pem', Buffer.concat([pem(amd.intermediate.der), pem(amd.root.der)])),
    ]);
    await choose(page, 'amd-certificates', [
      await saved('vcek.der', amd.leaf.der),
      await saved('crl.der', crl({ issuer: amd.root })),
    ]);
    expect((await verdictOn(page, report)).checks.join()).toMatch(/Passed\s*revocation[^]*Not checked\s*firmware/i);
    await choose(page, 'snp-minimum', [await saved('minimum.json', minimum(25))]);
    expect((await verdictOn(page, await saved('again.bin', amd.report()))).headline).toMatch(/^Refused: .*snp 24 < 25/);
  });
});

test('a NitroTPM is shown as measured boot, never as an enclave', async (context) => {
  needChromium(context);
  await writeFile(join(folder, 'ec2.bin'), encodeAttestation(await nitroTpm().attest(new Uint8Array(64))));
  await writeFile(join(folder, 'aws.der'), createDevelopmentNitroPki(SEED).root);
  await withPage(`${site?.origin}/index.html`, join(folder, 'ec2-profile'), async (page) => {
    await page.evaluate(
      `document.getElementById('at').value = '${new Date(clock() * 1000).toISOString().slice(0, 19)}'`,
    );
    await choose(page, 'roots', [join(folder, 'aws.der')]);
    const { headline, checks } = await verdictOn(page, join(folder, 'ec2.bin'));
    expect(headline).toMatch(/^This says it is application .*\(an AWS NitroTPM\)$/);
    expect(checks[0]).toContain("under AWS's hypervisor");
    for (const name of [/firmware/i, /debug mode/i])
      expect(checks.find((row) => name.test(row))).toContain('Not checked');
  });
}, 180_000);

test('pasted evidence is judged by an expect file', async (context) => {
  needChromium(context);
  const { evidence, published, measurements, collateral, tdxRoot } = await publishedApplication();
  await withPage(`${site?.origin}/index.html`, join(folder, 'paste-profile'), async (page) => {
    const give = async (id: string, name: string, content: string | Uint8Array): Promise<void> => {
      await writeFile(join(folder, name), content);
      await choose(page, id, [join(folder, name)]);
    };
    const text = (id: string) =>
      expect.poll(() => page.evaluate<string>(`document.getElementById('${id}').innerText`), { timeout: 20_000 });
    await page.evaluate(
      `document.getElementById('at').value = '${new Date(clock() * 1000).toISOString().slice(0, 19)}'`,
    );
    await give('roots', 'root.der', tdxRoot);
    await give('collateral', 'collateral.json', collateral);
    await give('measurements', 'images.json', JSON.stringify(measurements));
    await give('expect', 'expect.json', JSON.stringify(published));
    await page.evaluate("document.getElementById('pasted').focus()");
    await page.send('Input.insertText', { text: JSON.stringify({ attestation: hex(evidence) }) });
    await text('headline').toContain(`This is application ${published.appId}`);
    await text('checks').toMatch(/Passed\s*KMS/);
    await expectAccessible(page, 'verifier-expect');
    await give('expect', 'other.json', JSON.stringify({ ...published, kmsRoots: ['00'.repeat(91)] }));
    await text('headline').toMatch(/^Refused: another KMS/);
    await give('expect', 'with-gpus.json', JSON.stringify({ ...published, gpus: 1 }));
    await text('headline').toMatch(/^Refused: .*GPU/);
  });
}, 90_000);

test('an answer of the SDK passes for its own challenge only, on every platform', async (context) => {
  needChromium(context);
  await withPage(`${site?.origin}/index.html`, join(folder, 'challenge-profile'), async (page) => {
    for (const platform of PLATFORMS) {
      const { agent, trust } = await startMachine(platform);
      const client = new DstackClient(agent.directory.dstackSock);
      await page.evaluate("document.getElementById('form').reset()");
      await choose(page, 'collateral', [String(trust.collateral)]);
      await choose(page, 'roots', trust.roots);
      const judged = async (answer: object, challenge: string): ReturnType<typeof verdictOn> => {
        const file = join(agent.directory.path, `${randomUUID()}.json`);
        await writeFile(file, JSON.stringify(answer));
        await page.evaluate(`document.getElementById('challenge').value = '${challenge}'`);
        return verdictOn(page, file);
      };
      const answer = await client.answerChallenge(CHALLENGE);
      expect((await judged(answer, hex(CHALLENGE))).checks.join(), platform).toMatch(/Passed\s*challenge/i);
      expect((await judged(answer, 'ab')).headline).toMatch(/^Refused: the evidence was not made for this challenge/);
      expect((await judged(await client.attest(CHALLENGE), hex(CHALLENGE))).headline).toContain('the raw challenge');
    }
  });
}, 180_000);
