import { describe, expect, it } from 'vitest';
import { judgeEvidence, type JudgeOptions } from '../../../src/attestation/index.ts';
import { amdRoot } from '../../../src/attestation/roots/amd-roots.ts';
import { assignRoots, readRoot, replacementWarnings } from '../../../src/attestation/roots/given-roots.ts';
import { readSnpTcbRequirements } from '../../../src/attestation/sev-snp/tcb-requirements.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { encodePem } from '../../../src/lib/encoding/pem.ts';
import { NOW, pem } from '../../support/attestation/mini-amd.ts';
import { type Machine, machine } from '../../support/attestation/snp-machine.ts';
import { crl } from '../../support/mini-ca.ts';
import { oneCheck, OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const [milan, turin] = [machine(), machine({ product: 'Turin' })];
const MINIMUM = { cpuid: '00a00f10', bootloader: 4, tee: 2, snp: 24, microcode: 219 };
const chainFile = ({ intermediate, root }: Machine) => Buffer.concat([pem(intermediate.der), pem(root.der)]);

/** The refusal, or the rows about revocation and firmware. */
async function judge(made: Machine, options: Partial<JudgeOptions> = {}, report = made.report()): Promise<string> {
  const files = { roots: [chainFile(made)], amdCertificates: [made.leaf.der] };
  const verdict = await judgeEvidence(report, oneCheck({ at: new Date(NOW * 1000), ...files, ...options }));
  if (verdict.refusal !== null) return `${verdict.refusal.code}: ${verdict.refusal.message}`;
  return verdict.rows.map(({ name, result }) => `${name} ${result}`).join(', ');
}

it.each([
  ['Milan', '69d063b45344d26a2e94e1f4210de49ef555308287d4c174445c95639a540bcd'],
  ['Genoa', '4c6598d19c18719c5dfd4a7d335f674e5bfe1d8f800cea2cf270c10d103db2f1'],
  ['Turin', '1f084161a44bb6d93778a904877d4819cafa5d05ef4193b2ded9dd9c73dd3f6a'],
] as const)("the root of %s is AMD's, and naming it replaces no vendor's", (product, fingerprint) => {
  expect(hex(sha256(amdRoot(product)))).toBe(fingerprint);
  const explicit = assignRoots([readRoot(pem(amdRoot(product)), 'root')]);
  expect([explicit[0]?.technologies, replacementWarnings(explicit)]).toEqual([['sevSnp'], []]);
});

it('an accepted OutOfDate does not stand in for a minimum', async () => {
  const report = milan.report({ edit: (bytes) => bytes.writeUInt8(3, 0x1f0) });
  expect(
    await judge(milan, { accept: [...OTHER_DEMANDS, 'OutOfDate'], expected: { platforms: ['sev-snp'] } }, report),
  ).toContain('firmware warning');
  expect(await judge(milan, { accept: ['OutOfDate'] }, report)).toContain('no minimum firmware');
});

it('says what to give for versions that differ, but not against a minimum', async () => {
  const report = milan.report({ version: 3, edit: (bytes) => bytes.writeUInt8(3, 0x1f0) });
  const files = { roots: [milan.root.der], amdCertificates: [milan.leaf.der, milan.intermediate.der] };
  const stepsWith = async (more: object) =>
    (await judgeEvidence(report, oneCheck({ at: new Date(NOW * 1000), ...files, ...more }))).nextSteps;
  expect(await stepsWith({})).toEqual([
    expect.stringMatching(/sevSnpTcbRequirements.*\["OutOfDate","unchecked-firmware"\]/),
  ]);
  expect(await stepsWith({ sevSnpTcbRequirements: [{ ...MINIMUM, snp: 99 }] })).toEqual([]);
});

it('lets no accepted status override a minimum', async () => {
  const options = { accept: ['OutOfDate'], sevSnpTcbRequirements: [{ ...MINIMUM, snp: 99 }] };
  expect(await judge(milan, options, milan.report({ version: 3 }))).toMatch(/^TCB_STATUS_NOT_ACCEPTED.*snp \d+ < 99$/);
});

describe('a report with certificate files', () => {
  it.each([2, 3, 4, 5])('of version %i is genuine under a VCEK or VLEK, and no more is claimed', async (version) => {
    for (const made of [milan, turin, machine({ kind: 'vlek' })])
      expect(await judge(made, {}, made.report({ version }))).toContain(
        'evidence warning, revocation not checked, firmware not checked',
      );
  });

  it('names a later version or processor', async () => {
    expect(await judge(milan, {}, milan.report({ version: 6 }))).toMatch(
      /^SNP_REPORT_VERSION_UNSUPPORTED: .*version 6/,
    );
    expect(await judge(milan, {}, milan.report({ edit: (report) => report.set([0x1a, 0x50], 0x188) }))).toMatch(
      /^SNP_PRODUCT_UNKNOWN: .*Venice/,
    );
  });

  it('does not trust a root among them', async () => {
    expect(await judge(milan, { roots: [], amdCertificates: [milan.leaf.der, chainFile(milan)] })).toMatch(
      /^ISSUER_UNKNOWN/,
    );
  });

  it('finds its certificate among several, and refuses a file that is cut short', async () => {
    expect(await judge(milan, { amdCertificates: [turin.leaf.der, pem(milan.leaf.der)] })).toContain(
      'evidence warning',
    );
    await expect(judge(milan, { amdCertificates: [chainFile(milan).subarray(0, -40)] })).rejects.toMatchObject({
      code: 'INPUT_UNREADABLE',
    });
  });

  it.each([
    ['revocation passed', { revoked: [7] }],
    ['revocation not checked', { nextUpdate: NOW }],
    ['revocation not checked', { issuer: turin.root, revoked: [0] }],
    ['CERTIFICATE_REVOKED', { revoked: [0] }],
    ['CERTIFICATE_REVOKED', { revoked: [0], nextUpdate: NOW }],
    ['CRL_SIGNATURE_INVALID', { issuer: machine().root }],
  ])('and a revocation list: %s (%#)', async (expected, content) => {
    const list = crl({ issuer: milan.root, ...content });
    for (const file of [list, Buffer.from(encodePem('X509 CRL', list))])
      expect(await judge(milan, { amdCertificates: [milan.leaf.der, file] })).toContain(expected);
  });
});

describe('a minimum TCB', () => {
  const options = { sevSnpTcbRequirements: [MINIMUM] };
  const withMicrocode = (tcbOffset: number, level: number) =>
    milan.report({ edit: (report) => void report.writeUInt8(level, tcbOffset + 7) });

  it('is met at its levels, also during an update', async () => {
    expect(await judge(milan, options)).toContain('firmware passed');
    expect(await judge(milan, options, withMicrocode(0x38, 220))).toContain('firmware passed');
  });

  it.each(['fmc', 'bootloader', 'tee', 'snp', 'microcode'] as const)('is missed by %s alone', async (part) => {
    const met = { ...MINIMUM, cpuid: '0x00B00F20', fmc: 1 };
    expect(await judge(turin, { sevSnpTcbRequirements: [{ ...met, [part]: met[part] + 1 }] })).toMatch(
      new RegExp(`^TCB_STATUS_NOT_ACCEPTED: .*00b00f20: ${part} ${met[part]} < \\d+$`),
    );
  });

  it('holds for the committed and the launch TCB', async () => {
    expect(await judge(milan, options, withMicrocode(0x1e0, 218))).toContain('the committed TCB is below');
    expect(await judge(milan, options, withMicrocode(0x1f0, 218))).toContain('the launch TCB is below');
  });

  it('is not avoided by another CPU or by a report of version 2', async () => {
    expect(await judge(turin, options)).toBe('TCB_STATUS_NOT_ACCEPTED: no minimum TCB is listed for CPUID 00b00f20');
    expect(await judge(milan, options, milan.report({ version: 2 }))).toMatch(/^TCB_STATUS_NOT_ACCEPTED: .*version 2/);
  });

  it.each<[string, unknown]>([
    ['must be a list', MINIMUM],
    ['two entries for CPUID 00a00f10', [MINIMUM, { ...MINIMUM, cpuid: '00A00F10' }]],
    ['did you mean bootloader', [{ ...MINIMUM, boot_loader: 1 }]],
    ['microcode must be a whole number', [{ ...MINIMUM, microcode: 0x0a0011db }]],
    ['cpuid must be hex of 4 bytes', [{ ...MINIMUM, cpuid: 'Milan' }]],
    ['fmc must be', [{ ...MINIMUM, cpuid: '00b00f21' }]],
    ['has no fmc', [{ ...MINIMUM, fmc: 1 }]],
  ])('is refused: %s', (message, json) => {
    expect(() => readSnpTcbRequirements(json)).toThrow(message);
  });
});
