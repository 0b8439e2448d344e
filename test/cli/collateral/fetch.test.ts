import { spawn, spawnSync } from 'node:child_process';
import { chmodSync, lstatSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { describe, expect, it } from 'vitest';
import { collateralKey } from '../../../src/attestation/collateral.ts';
import { answersOfCollateral } from '../../../src/attestation/dcap/answers-of-collateral.ts';
import { collateralJson, parseCollateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { runCollateralFetch, type FetchOptions } from '../../../src/cli/collateral/fetch.ts';
import { runCollateralShow } from '../../../src/cli/collateral/show.ts';
import { addPlaceOptions } from '../../../src/cli/shared-options.ts';
import { runVerify } from '../../../src/cli/verify/command.ts';
import { evidenceIndex } from '../../support/attestation/evidence-index.ts';
import { vector, vectorText } from '../../support/vectors.ts';
import { startFakeServer, type FakeServer } from '../../support/http-fake.ts';
import { DAY, forged, NOW, signedCollateral, WANTED } from '../../support/signed-collateral.ts';
import { clock, machineOf, testApp } from '../../support/development-kms.ts';
import {
  directory,
  fakes,
  file,
  FMSPC,
  io,
  NO_OPTIONS,
  pccs,
  places,
  root,
  useFixture,
} from '../../support/cli/collateral-fixture.ts';
import { document, MADE_AT_MS, root as nitroRoot } from '../../support/attestation/mini-nitro.ts';
import { ONE_CHECK, oneCheckOfCommand } from '../../support/verifier/one-check.ts';

useFixture();

const KEY = collateralKey(WANTED);

describe('dstack collateral fetch', () => {
  const options: FetchOptions = { ...NO_OPTIONS, fmspc: FMSPC.toLowerCase(), ca: 'platform' };

  it('writes what it fetched to a file and into a cache directory, and says what it is', async () => {
    const [out, cacheDir] = [join(directory, 'out.json'), join(directory, 'cache')];
    const world = io();
    expect(
      await runCollateralFetch(
        {
          ...options,
          places: places(await pccs(forged(signedCollateral())), await pccs(signedCollateral())),
          roots: [root],
          out,
          cacheDir,
        },
        world,
      ),
    ).toBe(0);
    for (const path of [out, join(cacheDir, `${KEY}.json`)])
      expect(parseCollateralJson(readFileSync(path, 'utf8'))).toEqual(signedCollateral());
    expect(world.lines.length).toBeGreaterThan(4);
    expect(world.errors).toHaveLength(1);
  });

  const fetchAt = async (issued: number, more: Partial<FetchOptions>, world = io()): Promise<number> => {
    const collateral = signedCollateral(issued);
    return runCollateralFetch({ ...options, places: places(await pccs(collateral)), roots: [root], ...more }, world);
  };

  it('names a file that is no recording, and a folder without collateral', async () => {
    const [path, world] = [join(directory, 'set.json'), io()];
    writeFileSync(path, collateralJson(signedCollateral()));
    expect(await fetchAt(NOW, { recording: path }, world)).toBe(1);
    expect(await runCollateralShow({ file: null, cacheDir: `${path}.missing`, roots: [root] }, world)).toBe(2);
    expect(world.errors).toEqual([
      expect.stringContaining(`${path} is no recording`),
      expect.stringContaining('no collateral'),
    ]);
  });

  it.each(['recording', 'out'])('writes --%s through a link, keeps the mode, and replaces no pipe', async (option) => {
    const [target, link, pipe, dangling] = ['target', 'link', 'pipe', 'dangling'].map((name) =>
      join(directory, name),
    ) as [string, string, string, string];
    expect(await fetchAt(NOW - DAY, { [option]: target })).toBe(0);
    const before = readFileSync(target, 'utf8');
    chmodSync(target, 0o640);
    symlinkSync(target, link);
    expect(await fetchAt(NOW, { [option]: link })).toBe(0);
    expect(readFileSync(target, 'utf8')).not.toBe(before);
    expect([lstatSync(link).isSymbolicLink(), lstatSync(target).mode & 0o777]).toEqual([true, 0o640]);
    spawnSync('mkfifo', [pipe]);
    symlinkSync(join(directory, 'nothing'), dangling);
    for (const path of [pipe, dangling]) {
      expect(await fetchAt(NOW, { [option]: path })).toBe(2);
      expect(lstatSync(path).isFile()).toBe(false);
    }
  });

  it('keeps the password of an address out of its messages and files', () => {
    const command = addPlaceOptions(new Command()).parse(['--pccs', 'http://me:se@cret@a.example/x@y'], {
      from: 'user',
    });
    expect(command.opts()['pccs']).toEqual(['http://a.example/x@y']);
  });

  it.each(['recording', 'out'])('replaces older collateral in the file of --%s, and no newer', async (option) => {
    const path = join(directory, 'file.json');
    for (const issued of [NOW - 2 * DAY, NOW, NOW]) expect(await fetchAt(issued, { [option]: path })).toBe(0);
    const [before, world] = [readFileSync(path, 'utf8'), io()];
    expect(await fetchAt(NOW - DAY, { [option]: path }, world)).toBe(1);
    expect(world.errors).toEqual([expect.stringContaining(`${path} holds newer collateral`)]);
    expect(readFileSync(path, 'utf8')).toBe(before);
  });

  it('keeps the newer lists that the platforms of a recording share', async () => {
    const fmspc = '00906ED50000';
    const other = { ...WANTED, fmspc: Buffer.from(fmspc, 'hex') };
    const answers = answersOfCollateral(signedCollateral(NOW, { fmspc }), other, 'http://pccs.test');
    const recording = file('recording.json', recordingJson(answers));
    expect(await fetchAt(NOW - DAY, { recording })).toBe(1);
    expect(await fetchAt(NOW, { recording })).toBe(0);
  });

  it('replaces what only claims to be newer, or is unreadable', async () => {
    const claimed = forged(signedCollateral(NOW, { tcbEvaluationDataNumber: 999 }));
    const answers = answersOfCollateral(claimed, WANTED, 'http://pccs.test');
    const broken = answers.map((answer) => ({ ...answer, body: Buffer.from('<html>') }));
    for (const present of [answers, broken])
      expect(await fetchAt(NOW, { recording: file('recording.json', recordingJson(present)) })).toBe(0);
    for (const present of [collateralJson(claimed), Uint8Array.of(0xff, 0)])
      expect(await fetchAt(NOW, { out: file('out.json', present) })).toBe(0);
  });

  it('takes FMSPC and CA from evidence', async () => {
    const machine = machineOf(testApp('collateral'));
    const evidence = file('attestation.bin', encodeAttestation(await machine.attest(new Uint8Array(64))));
    const out = join(directory, 'out.json');
    const collateral = await machine.collateral.getCollateral(WANTED);
    const world = io(clock());
    expect(
      await runCollateralFetch(
        {
          ...options,
          fmspc: null,
          ca: null,
          evidence,
          places: places(await pccs(collateral)),
          roots: [file('machine.der', machine.root)],
          out,
        },
        world,
      ),
    ).toBe(0);
    expect(parseCollateralJson(readFileSync(out, 'utf8'))).toEqual(collateral);
  });

  it('writes nothing that does not verify, and says so', async () => {
    const out = join(directory, 'out.json');
    const world = io();
    expect(
      await runCollateralFetch(
        { ...options, places: places(await pccs(forged(signedCollateral()))), roots: [root], out },
        world,
      ),
    ).toBe(1);
    expect(await runCollateralFetch({ ...options, places: places(await pccs(signedCollateral())), out }, world)).toBe(
      1,
    );
    expect(world.errors.at(-1)).toContain('COLLATERAL_REJECTED');
    expect(readdirSync(directory)).toEqual(['root.der']);
  });

  /** A chip that AMD's service could be asked about, whole. */
  const chip = { fmspc: null, ca: null, snpProduct: 'Milan', chipId: '01'.repeat(64), tcb: '00'.repeat(8) };
  it.each<[string, Partial<FetchOptions>]>([
    ['nowhere to write', {}],
    ['no FMSPC', { fmspc: null, out: 'x' }],
    ['a bad FMSPC', { fmspc: '00', out: 'x' }],
    ['a bad CA', { ca: 'root', out: 'x' }],
    ['a bad TEE', { tee: 'snp', out: 'x' }],
    ['a product without a chip', { fmspc: null, ca: null, snpProduct: 'Milan', recording: 'x' }],
    ['a product nobody knows', { ...chip, snpProduct: 'Naples', recording: 'x' }],
    ['half a chip', { ...chip, chipId: '01'.repeat(32), recording: 'x' }],
    ['half a TCB version', { ...chip, tcb: '00', recording: 'x' }],
    ['a chip and FMSPC', { ...chip, fmspc: options.fmspc, ca: options.ca, recording: 'x' }],
    ['a chip for --out', { ...chip, out: 'x' }],
    ['evidence and FMSPC', { evidence: 'x', out: 'x' }],
    ['unreadable evidence', { evidence: '/nonexistent', fmspc: null, ca: null, out: 'x' }],
  ])('is misused with %s', async (_name, change) => {
    expect(await runCollateralFetch({ ...options, ...change }, io())).toBe(2);
  });
});

describe('dstack collateral fetch --recording', () => {
  const vectorCertificates = (): Buffer => {
    const answers = JSON.parse(vectorText('evidence/collateral.json')) as { url: string; body_base64: string }[];
    return Buffer.from(answers.find(({ url }) => url.endsWith('/Milan/cert_chain'))?.body_base64 ?? '', 'base64');
  };
  const rootFiles = (): string[] =>
    ['tdx', 'sev-snp'].map((name) => file(`${name}.pem`, vectorText(`evidence/roots/${name}.pem`)));

  it('keeps what evidence of several platforms takes, so that all of it verifies without a network', async () => {
    const machine = machineOf(testApp('recorded'));
    const collateral = await machine.collateral.getCollateral(WANTED);
    const service = await startFakeServer();
    fakes.push(service);
    // The recorded machine sends its certificates; this one leaves them to AMD's service.
    const attestation = decodeAttestation(vector('evidence/sev-snp.bin'));
    if (attestation.platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
    const [chain, [leaf = '']] = [
      vectorCertificates(),
      attestation.platform.certChain.slice(1).map((each) => Buffer.from(each).toString('latin1')),
    ];
    service.respond = ({ url = '' }, response) =>
      void response.end(url.endsWith('/Milan/cert_chain') ? chain : parsePemChain(leaf, 1)[0]);
    const bare = encodeAttestation({ ...attestation, platform: { ...attestation.platform, certChain: [] } });
    const recording = join(directory, 'recording.json');
    const tdx = {
      ...NO_OPTIONS,
      evidence: file('tdx.bin', encodeAttestation(await machine.attest(new Uint8Array(64)))),
      places: places(await pccs(collateral)),
      roots: [file('machine.der', machine.root)],
      recording,
    };
    expect(await runCollateralFetch(tdx, io(clock()))).toBe(0);
    const snp = {
      ...NO_OPTIONS,
      evidence: file('snp.bin', bare),
      places: { ...places(), amdKdsUrl: `${service.url}/vcek/v1` },
      roots: rootFiles(),
      recording,
    };
    expect(await runCollateralFetch(snp, io(evidenceIndex.made_at))).toBe(0);
    fakes.splice(0).forEach((fake) => fake.close());
    for (const [{ evidence, roots }, at] of [
      [tdx, clock()],
      [snp, evidenceIndex.made_at],
    ] as const) {
      const out: string[] = [];
      const world = {
        readFile: (path: string) => readFile(path),
        now: () => at,
        out: (line: string) => out.push(line),
        err: () => undefined,
      };
      expect(
        await runVerify(
          oneCheckOfCommand({ file: evidence, collateral: recording, at: null, roots, reportData: null, json: false }),
          world,
        ),
      ).toBe(0);
    }
    // Both are valid at times of their own.
    const showing = io(clock());
    await runCollateralShow({ file: recording, cacheDir: null, roots: [...tdx.roots, ...rootFiles()] }, showing);
    expect(showing.lines.join('\n')).toMatch(/^TDX collateral[^]*verified: yes[^]*AMD intermediate certificate/);
  });

  it('keeps nothing for evidence that does not verify, and leaves the file alone that is no recording', async () => {
    const recording = join(directory, 'recording.json');
    const machine = machineOf(testApp('recorded'));
    const collateral = await machine.collateral.getCollateral(WANTED);
    const evidence = file('tdx.bin', encodeAttestation(await machine.attest(new Uint8Array(64))));
    expect(
      await runCollateralFetch(
        { ...NO_OPTIONS, evidence, places: places(await pccs(collateral)), recording },
        io(clock()),
      ),
    ).toBe(1);
    expect(readdirSync(directory)).not.toContain('recording.json');
    writeFileSync(recording, 'my notes');
    expect(
      await runCollateralFetch(
        {
          ...NO_OPTIONS,
          evidence,
          places: places(await pccs(collateral)),
          roots: [file('machine.der', machine.root)],
          recording,
        },
        io(clock()),
      ),
    ).toBe(1);
    expect(readFileSync(recording, 'utf8')).toBe('my notes');
  });
});

describe('dstack on the command line', () => {
  const program = fileURLToPath(new URL('../../../dist/commands/dstack.js', import.meta.url));
  const dstack = (...args: string[]) => spawnSync(process.execPath, [program, ...args], { encoding: 'utf8' });

  it('ends with a status and words, not silently, when no service answers', async () => {
    const gone = await pccs(signedCollateral());
    fakes.splice(0).forEach((fake) => fake.close());
    const { status, stderr } = dstack(
      'collateral',
      'fetch',
      '--fmspc',
      FMSPC,
      '--ca',
      'platform',
      '--pccs',
      gone,
      '--out',
      join(directory, 'out.json'),
    );
    expect({ status, says: stderr.includes('COLLATERAL_UNAVAILABLE') }).toEqual({ status: 1, says: true });
  });

  it('asks no network to verify evidence unless told to', async () => {
    const machine = machineOf(testApp('online'));
    const service = await pccs(await machine.collateral.getCollateral(WANTED));
    const args = [
      'verify',
      ...ONE_CHECK,
      file('tdx.bin', encodeAttestation(await machine.attest(new Uint8Array(64)))),
      '--root',
      file('machine.der', machine.root),
      '--at',
      String(clock()),
      '--json',
    ];
    expect(JSON.parse(dstack(...args).stdout)).toMatchObject({ accepted: false, code: 'COLLATERAL_UNAVAILABLE' });
    const [{ asked }] = fakes as [FakeServer];
    expect(asked).toEqual([]);
    const online = spawn(process.execPath, [program, ...args, '--pccs', service]);
    const output: Buffer[] = [];
    online.stdout.on('data', (chunk: Buffer) => output.push(chunk));
    expect(await new Promise((resolve) => online.once('close', resolve))).toBe(0);
    expect(JSON.parse(Buffer.concat(output).toString('utf8'))).toMatchObject({ accepted: true });
    expect(asked).toHaveLength(4);
    expect(dstack(...args, '--pccs', 'ftp://x').status).toBe(2);
  });
});

it.each([
  ['out', null, 'evidence of this kind needs no DCAP collateral'],
  ['out', FMSPC, '--evidence says both --fmspc and --ca'],
  ['recording', null, 'evidence of this kind needs nothing from the network'],
])('fetches nothing for an enclave with --%s and the FMSPC %s', async (option, fmspc, reason) => {
  const [world, url] = [io(MADE_AT_MS / 1000), await pccs(signedCollateral())];
  const given = { fmspc, evidence: file('nsm', document()), roots: [root, file('nitro.der', nitroRoot.der)] };
  const options = {
    ...NO_OPTIONS,
    ...given,
    places: { ...places(url), amdKdsUrl: url },
    [option]: join(directory, 'new'),
  };
  expect([await runCollateralFetch(options, world), world.errors]).toEqual([2, [`USAGE: ${reason}`]]);
});
