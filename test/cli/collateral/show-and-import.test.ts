import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { collateralKey, type QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { collateralJson, parseCollateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { runCollateralImport } from '../../../src/cli/collateral/import.ts';
import { importIntoCache } from '../../support/collateral-import.ts';
import { runCollateralShow } from '../../../src/cli/collateral/show.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { pccsAnswer } from '../../support/attestation/pccs-answers.ts';
import { DAY, forged, NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';
import { directory, file, FMSPC, io, root, useFixture } from '../../support/cli/collateral-fixture.ts';

useFixture();

const KEY = collateralKey(WANTED);

describe('dstack collateral show', () => {
  it('tells what there is and how long it is good', async () => {
    const world = io();
    expect(
      await runCollateralShow(
        { file: file('c.json', collateralJson(signedCollateral())), cacheDir: null, roots: [root] },
        world,
      ),
    ).toBe(0);
    const text = world.lines.join('\n');
    for (const expected of [FMSPC, 'platform', 'evaluation data number 1', '30 days left', 'number 1', 'verified: yes'])
      expect(text).toContain(expected);
  });

  it.each<[string, QuoteCollateral, string]>([
    ['expired', signedCollateral(NOW - 40 * DAY), 'TCB_INFO_EXPIRED'],
    ['forged', forged(signedCollateral()), 'TCB_INFO_SIGNATURE_INVALID'],
  ])('ends with 1 for what is %s', async (_name, collateral, code) => {
    const world = io();
    expect(
      await runCollateralShow(
        { file: file('c.json', collateralJson(collateral)), cacheDir: null, roots: [root] },
        world,
      ),
    ).toBe(1);
    expect(world.lines.at(-1)).toContain(code);
  });

  it('reads recorded answers and cache directories, unreadable files among them', async () => {
    const answers = [
      '/sgx/certification/v4/pckcrl?ca=platform&encoding=der',
      `/tdx/certification/v4/tcb?fmspc=${FMSPC}`,
      '/tdx/certification/v4/qe/identity?update=standard',
      '/sgx/certification/v4/rootcacrl',
    ].map((target) => {
      const { status, headers, body } = pccsAnswer(signedCollateral(), target);
      return {
        url: `https://pccs.example${target}`,
        status,
        headers,
        body_base64: Buffer.from(body).toString('base64'),
      };
    });
    const recording = file('recording.json', JSON.stringify(answers));
    expect(await runCollateralShow({ file: recording, cacheDir: null, roots: [root] }, io())).toBe(0);
    const cacheDir = join(directory, 'cache');
    expect(await importIntoCache({ file: recording, cacheDir, roots: [root], certificateHosts: [] }, io())).toBe(0);
    expect(await runCollateralShow({ file: null, cacheDir, roots: [root] }, io())).toBe(0);
    writeFileSync(join(cacheDir, `${collateralKey({ ...WANTED, ca: 'processor' })}.json`), '{');
    const world = io();
    expect(await runCollateralShow({ file: null, cacheDir, roots: [root] }, world)).toBe(1);
    expect(world.lines.join('\n')).toContain('verified: yes');
    expect(world.errors).toHaveLength(1);
  });

  it('lets no text of the file reach the terminal as a command', async () => {
    const collateral = signedCollateral();
    const qeIdentity = collateral.qeIdentity.replace('"TD_QE"', '"\\u001b[2J"');
    const world = io();
    expect(
      await runCollateralShow(
        { file: file('c.json', collateralJson({ ...collateral, qeIdentity })), cacheDir: null, roots: [root] },
        world,
      ),
    ).toBe(1);
    expect(world.lines.join('\n')).not.toContain('\u001b');
  });

  it('is misused without a file, with both, and with what is no collateral', async () => {
    expect(await runCollateralShow({ file: null, cacheDir: null, roots: [root] }, io())).toBe(2);
    expect(await runCollateralShow({ file: 'x', cacheDir: 'x', roots: [root] }, io())).toBe(2);
    expect(await runCollateralShow({ file: '/nonexistent', cacheDir: null, roots: [root] }, io())).toBe(2);
    expect(await runCollateralShow({ file: file('c.json', '{}'), cacheDir: null, roots: [root] }, io())).toBe(1);
  });
});

describe('dstack collateral import', () => {
  const importing = (collateral: QuoteCollateral, cacheDir: string) =>
    importIntoCache(
      { file: file('c.json', collateralJson(collateral)), cacheDir, roots: [root], certificateHosts: [] },
      io(),
    );

  it('puts verified collateral where a KMS looks for it, and replaces older', async () => {
    const cacheDir = join(directory, 'cache');
    expect(await importing(signedCollateral(NOW - DAY), cacheDir)).toBe(0);
    expect(await importing(signedCollateral(), cacheDir)).toBe(0);
    expect(readdirSync(cacheDir)).toEqual([`${KEY}.json`]);
    expect(parseCollateralJson(readFileSync(join(cacheDir, `${KEY}.json`), 'utf8'))).toEqual(signedCollateral());
  });

  it.each<[string, () => QuoteCollateral]>([
    ['forged', () => forged(signedCollateral())],
    ['expired', () => signedCollateral(NOW - 40 * DAY)],
    ['older', () => signedCollateral(NOW - 2 * DAY)],
  ])('refuses what is %s and leaves what is there', async (_name, next) => {
    const cacheDir = join(directory, 'cache');
    expect(await importing(signedCollateral(NOW - DAY), cacheDir)).toBe(0);
    expect(await importing(next(), cacheDir)).toBe(1);
    expect(parseCollateralJson(readFileSync(join(cacheDir, `${KEY}.json`), 'utf8'))).toEqual(
      signedCollateral(NOW - DAY),
    );
  });
});

const LONG_CHAIN = {
  url: 'https://amd.test/vcek/v1/Milan/cert_chain',
  status: 200,
  headers: {},
  body: Buffer.from(certificatePem(pki.root).padEnd(64 * 1024 + 1, '\n')),
};

it.each([
  ['without answers', [], 2, /^INPUT_UNREADABLE: .* holds no collateral/],
  ['with too long a chain', [LONG_CHAIN], 1, /^COLLATERAL_ANSWER_INVALID: .* has at most 65536 bytes/],
])('imports no recording %s', async (_name, answers, status, reason) => {
  const world = io();
  const options = { file: file('c.json', recordingJson(answers)), cacheDir: join(directory, 'cache') };
  expect(await importIntoCache({ ...options, roots: [root], certificateHosts: [] }, world)).toBe(status);
  expect(world.errors).toEqual([expect.stringMatching(reason)]);
});

it('imports into no folder that does not exist, and creates none', async () => {
  const options = { file: file('c.json', collateralJson(signedCollateral())), roots: [root], certificateHosts: [] };
  for (const cacheDir of [join(directory, 'mistyped'), join(file('not a directory', ''), 'cache')])
    expect(await runCollateralImport({ ...options, cacheDir }, io())).toBe(2);
  expect(readdirSync(directory)).not.toContain('mistyped');
});
