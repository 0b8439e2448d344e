import { describe, expect, it } from 'vitest';
import { runVerify, type VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import type { SnpProduct } from '../../../src/attestation/sev-snp/product.ts';
import { hardwareId } from '../../../src/attestation/sev-snp/product.ts';
import { certify, CHIP_ID, NOW, p384, pem } from '../../support/attestation/mini-amd.ts';
import { type Machine, machine } from '../../support/attestation/snp-machine.ts';
import { oneCheckOfCommand } from '../../support/verifier/one-check.ts';

const LEVELS: Readonly<Record<SnpProduct, string>> = { Milan: 'blSPL=4', Genoa: 'blSPL=4', Turin: 'fmcSPL=1&blSPL=4' };

/** HTTP answers of a key service on any host, as a file for `--collateral`. */
function recording({ product, intermediate, root, leaf }: Machine): Uint8Array {
  const base = `https://mirror.test/vcek/v1/${product}`;
  const chip = Buffer.from(hardwareId(product, CHIP_ID)).toString('hex');
  const answer = (url: string, body: Uint8Array) => ({
    url,
    status: 200,
    headers: {},
    body_base64: Buffer.from(body).toString('base64'),
  });
  return Buffer.from(
    JSON.stringify([
      answer(`${base}/cert_chain`, Buffer.concat([pem(intermediate.der), pem(root.der)])),
      answer(`${base}/${chip}?${LEVELS[product]}&teeSPL=2&snpSPL=24&ucodeSPL=219`, leaf.der),
    ]),
  );
}

async function verify(files: Readonly<Record<string, Uint8Array>>, options: Partial<VerifyCommandOptions> = {}) {
  const out: string[] = [];
  const err: string[] = [];
  const exit = await runVerify(
    {
      file: 'report',
      collateral: 'answers',
      at: String(NOW),
      roots: ['root'],
      reportData: null,
      json: true,
      ...oneCheckOfCommand(options),
    },
    {
      readFile: async (name) => files[name] ?? Promise.reject(new Error('absent')),
      now: () => NOW,
      out: (line) => out.push(line),
      err: (line) => err.push(line),
    },
  );
  return {
    exit,
    err,
    last: out.at(-1),
    verdict: JSON.parse(options.json === false ? '{}' : out.join('')) as {
      accepted: boolean;
      code: string | null;
      claims: Record<string, unknown>;
    },
  };
}

describe('bare SEV-SNP reports', () => {
  it.each<[SnpProduct, 'ec' | 'rsa', number]>([
    ['Milan', 'ec', 2],
    ['Milan', 'rsa', 3],
    ['Genoa', 'rsa', 3],
    ['Turin', 'ec', 3],
  ])('%s, %s keys, version %i: one --root does for every line of processors', async (product, keys, version) => {
    const made = machine({ product, keys });
    const files = { report: made.report({ version }), answers: recording(made), root: pem(made.root.der) };
    const { exit, err, verdict } = await verify(files, { reportData: 'ab'.repeat(64) });
    expect({ exit, code: verdict.code, accepted: verdict.accepted }).toEqual({ exit: 0, code: null, accepted: true });
    expect(verdict.claims).toMatchObject({
      kind: 'snp-report',
      reportVersion: version,
      tcbStatus: '',
      measurement: '5a'.repeat(48),
    });
    expect(err.filter((line) => line.includes('AMD'))).toHaveLength(1);
  });

  const milan = machine();
  const files = { report: milan.report(), answers: recording(milan), root: milan.root.der };

  it('are told from other evidence as hex text, too', async () => {
    expect(
      await verify({ ...files, report: Buffer.from(`0x${Buffer.from(milan.report()).toString('hex')}\n`) }),
    ).toMatchObject({ exit: 0 });
  });

  it('the root that their certificates lead to is found among others', async () => {
    const others = { ...files, other: certify('another', { ca: true }).der };
    expect(await verify(others, { roots: ['other', 'root'] })).toMatchObject({ exit: 0 });
  });

  it('take their certificates from --amd-cert, to which --collateral refers', async () => {
    const given = { ...files, vcek: milan.leaf.der, ask: pem(milan.intermediate.der) };
    expect(await verify(given, { collateral: null, amdCert: ['vcek', 'ask'] })).toMatchObject({ exit: 0 });
    for (const collateral of ['vcek', 'ask'])
      expect((await verify(given, { collateral })).err.at(-1)).toContain('--amd-cert');
  });

  it.each<[string, Partial<VerifyCommandOptions>, string]>([
    ['another root', { roots: [] }, 'Evidence of `dstack dev` needs --dev'],
    ['firmware below the minimum', { sevSnpTcbRequirements: 'minimum' }, 'Have the host updated'],
  ])('get advice on %s', async (_, options, advice) => {
    const levels = { cpuid: '00a00f10', bootloader: 255, tee: 0, snp: 0, microcode: 0 };
    const given = { ...files, minimum: Buffer.from(JSON.stringify([levels])) };
    expect((await verify(given, { ...options, json: false })).last).toContain(advice);
  });

  it('are not judged without answers', async () => {
    expect(await verify(files, { collateral: null })).toMatchObject({
      exit: 3,
      verdict: { accepted: false, code: 'COLLATERAL_UNAVAILABLE' },
    });
  });

  it.each<[string, Partial<VerifyCommandOptions>, Readonly<Record<string, Uint8Array>>, string]>([
    ["under AMD's roots", { roots: [] }, files, 'ISSUER_UNKNOWN'],
    ['with a forged signature', {}, { ...files, report: milan.report({ signedBy: p384() }) }, 'SNP_SIGNATURE_INVALID'],
    [
      'of a guest that may be debugged',
      {},
      { ...files, report: milan.report({ edit: (report) => report.writeBigUInt64LE(0xb_0000n, 8) }) },
      'DEBUG_MODE',
    ],
    ['over other report data', { reportData: '00' }, files, 'REPORT_DATA_MISMATCH'],
  ])('are refused %s', async (_, options, given, code) => {
    expect(await verify(given, options)).toMatchObject({ exit: 1, verdict: { accepted: false, code } });
  });
});
