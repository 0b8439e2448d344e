import { spawnSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DEFAULT_AMD_KDS_URL, NO_CERTIFICATES } from '../../../../src/attestation/certificate-fetcher.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { readAmdFiles } from '../../../../src/attestation/sev-snp/given-files.ts';
import { parseSnpReport } from '../../../../src/attestation/sev-snp/report.ts';
import { verifySnpReport } from '../../../../src/attestation/sev-snp/verify.ts';
import { capture, captureJson, capturePath } from '../../../support/conformance.ts';
import { ONE_CHECK } from '../../../support/verifier/one-check.ts';

const DSTACK = join(import.meta.dirname, '../../../../bin/dstack.mjs');
const GENOA = 'genoa-v5.report --at 1772000000 --collateral genoa-v5.collateral.json';
const MILAN = 'milan-v2-2023.report --at 1772000000';

const verify = (line: string, ...more: string[]) =>
  spawnSync(process.execPath, [DSTACK, 'verify', ...ONE_CHECK, ...line.split(' '), ...more], {
    cwd: capturePath('field/snp'),
    encoding: 'utf8',
  });

function fileOf(content: string | Uint8Array): string {
  const path = join(mkdtempSync(join(tmpdir(), 'sev-snp-')), 'file');
  writeFileSync(path, content);
  return path;
}

it('a Genoa report of version 5 is accepted without --root', () => {
  const { status, stdout, stderr } = verify(GENOA, '--json');
  expect([status, stderr]).toEqual([0, '']);
  expect(JSON.parse(stdout)).toMatchObject({
    claims: {
      reportVersion: 5,
      cpuFamily: 0x19,
      cpuModel: 0xa0,
      cpuid: '00aa0f02',
      launchMitigations: '0xb',
      currentMitigations: '0xb',
    },
  });
});

it.each([
  [1, 0, /passed +firmware +up to date/],
  [255, 1, /REFUSED TCB_STATUS_NOT_ACCEPTED.*< 255/],
])('against a minimum SNP level of %i it exits with %i', (snp, status, text) => {
  const minimum = fileOf(JSON.stringify([{ cpuid: '00aa0f02', bootloader: 0, tee: 0, snp, microcode: 0 }]));
  expect(verify(GENOA, '--sev-snp-tcb-requirements', minimum)).toMatchObject({
    status,
    stdout: expect.stringMatching(text),
  });
});

it.each(['', ' --root ark-genoa.pem --root ark-milan.pem --root ark-turin.pem'])(
  'Milan firmware of 2023 is genuine, not up to date%s',
  (roots) => {
    expect(verify(`${MILAN} --collateral milan-v2-2023.collateral.json${roots}`)).toMatchObject({
      status: 0,
      stderr: '',
      stdout: expect.stringMatching(/not checked +firmware/),
    });
  },
);

it.each(['--root', '--amd-cert'])("a VCEK file and AMD's chain file as %s are enough", (option) => {
  const [vcek] = captureJson<[{ body_base64: string }]>('field/snp/milan-v2-2023.collateral.json');
  expect(
    verify(`${MILAN} ${option} milan-cert-chain.pem --amd-cert`, fileOf(Buffer.from(vcek.body_base64, 'base64'))),
  ).toMatchObject({ status: 0, stderr: '' });
});

it('a report under a VLEK is refused for its VMPL alone', async () => {
  const [now, names] = [1734041661, ['milan-vlek.der', 'milan-vlek-chain.pem']];
  expect(verify(`milan-vlek.report --at ${now}`, ...names.flatMap((name) => ['--amd-cert', name]))).toMatchObject({
    status: 1,
    stdout: expect.stringMatching(/^REFUSED SNP_VMPL_NOT_ZERO/),
  });
  // The signed bytes stay as they are.
  const report = { ...parseSnpReport(capture('field/snp/milan-vlek.report')), vmpl: 0 };
  const files = readAmdFiles(
    names.map((name) => capture(`field/snp/${name}`)),
    [],
  );
  const verdict = await verifySnpReport(report, [], {
    now,
    files,
    roots: vendorRoots().sevSnp,
    certificates: NO_CERTIFICATES,
    kdsUrl: DEFAULT_AMD_KDS_URL,
  });
  expect(verdict.validUntil).toBeGreaterThan(now);
});

it('an attestation with a report of version 5 has the expected image', () => {
  const image = 'f69c8e5031ec2b269bbc08839ce02cb98ee255d695626f941f4b37b95946d352';
  expect(
    verify(`attestation-v5.bin --at 1790000000 --root development-root.pem --os-image ${image} --accept OutOfDate`),
  ).toMatchObject({
    status: 0,
    stdout: expect.stringContaining('operating system as expected'),
  });
});

it('a real dstack guest is accepted offline, with what its refusal names', () => {
  const line = '../../images/sev-snp-attestation.json --at 1790000000';
  const [named = ''] = /--accept [\w,-]+/.exec(verify(line).stdout) ?? [];
  expect(named).toBe('--accept OutOfDate,unchecked-firmware');
  expect(verify(`${line} ${named}`)).toMatchObject({ status: 0, stderr: '' });
});
